package holdfast.spring;

import java.util.List;
import java.util.Locale;
import java.util.Set;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.hibernate.annotations.SQLRestriction;
import org.hibernate.persister.entity.EntityPersister;
import org.springframework.core.annotation.AnnotatedElementUtils;

/** Tells what can hide the row of an entity. */
final class Restrictions {
    private static final Pattern TEXT = Pattern.compile("'[^']*'");
    private static final Pattern WORD = Pattern.compile("[\\p{L}_][\\p{L}\\d_$]*");
    private static final Set<String> KEYWORDS =
            Set.of("and", "or", "not", "is", "null", "true", "false", "in", "like", "between");

    private Restrictions() {}

    /**
     * Whether the entity has an {@code @SQLRestriction} that reads nothing but these columns. Any other word in it may
     * be a column, a table or the clock. Without the annotation, something unknown such as a filter has hidden the row.
     */
    static boolean dependOnlyOn(EntityPersister entity, List<String> columns) {
        Set<SQLRestriction> restrictions =
                AnnotatedElementUtils.findAllMergedAnnotations(entity.getMappedClass(), SQLRestriction.class);
        List<String> known = columns.stream().flatMap(Restrictions::words).toList();
        return !restrictions.isEmpty() && restrictions.stream().map(SQLRestriction::value).flatMap(Restrictions::words)
                .allMatch(word -> KEYWORDS.contains(word) || known.contains(word));
    }

    private static Stream<String> words(String sql) {
        String code = TEXT.matcher(sql.toLowerCase(Locale.ROOT)).replaceAll(" ");
        return WORD.matcher(code).results().map(MatchResult::group);
    }
}
