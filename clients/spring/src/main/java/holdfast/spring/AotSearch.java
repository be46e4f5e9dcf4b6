package holdfast.spring;

import java.util.List;
import org.springframework.aot.generate.GeneratedFiles;
import org.springframework.beans.factory.aot.BeanFactoryInitializationAotContribution;
import org.springframework.beans.factory.aot.BeanFactoryInitializationAotProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.core.io.ByteArrayResource;

/**
 * Leaves an empty resource for each class that has passed {@link BeanCheck} in a build with AOT. A native image has no
 * class files to search, so without that proof its start would refuse each bean with a locked method.
 */
final class AotSearch implements BeanFactoryInitializationAotProcessor {
    @Override
    public BeanFactoryInitializationAotContribution processAheadOfTime(ConfigurableListableBeanFactory beans) {
        List<String> proofs = beans.getBean(BeanCheck.class).searched().stream().map(AotSearch::proof).toList();
        return (generation, _) -> proofs.forEach(path -> {
            // Several test contexts of one build can have the same bean.
            generation.getGeneratedFiles().handleFile(
                    GeneratedFiles.Kind.RESOURCE, path, file -> file.override(new ByteArrayResource(new byte[0])));
            generation.getRuntimeHints().resources().registerPattern(path);
        });
    }

    static boolean hasPassed(Class<?> type) {
        List<Class<?>> written = BeanCode.writtenTypes(type).filter(each -> LockedClass.of(each).hasLocks()).toList();
        return !written.isEmpty() && written.stream().allMatch(each -> each.getResource("/" + proof(each)) != null);
    }

    private static String proof(Class<?> type) {
        return "META-INF/holdfast/searched/" + type.getName();
    }
}
