package holdfast.lock;

import io.lettuce.core.RedisURI;
import io.lettuce.core.resource.EpollProvider;
import io.lettuce.core.resource.IOUringProvider;
import io.lettuce.core.resource.KqueueProvider;
import java.net.URLDecoder;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Objects;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Reads a list of addresses. No error quotes a part of it, because any part may be a misplaced password. */
final class Urls {
    private static final Pattern SCHEME = Pattern.compile("([a-zA-Z][a-zA-Z+-]*)://");
    private static final Pattern TCP = Pattern.compile("(?:(?<host>[\\w.-]+)|\\[(?<ip>[\\w:.%-]+)])"
            + "(?::(?<port>[^/?#]*))?(?:/(?<db>[^?#]*))?(?:\\?(?<query>[^#]*))?(?:#.*)?");
    /** An {@code @} after this belongs to the query, and ends no login. */
    private static final Pattern TEXT_OPTION = Pattern.compile("(?i)[?&](clientName|libraryName|password)=");
    private static final Set<String> OF_LETTUCE = Set.of(
            "redis-sentinel", "rediss-sentinel", "redis-socket", "redis+socket", "redis+ssl", "redis+tls");
    private static final Set<String> OPTIONS_OF_LETTUCE =
            Set.of("timeout", "clientname", "libraryname", "libraryversion", "verifypeer");
    private static final int MAX_PORT = 65_535;

    private final List<RedisURI> uris = new ArrayList<>();

    private Urls() {}

    static List<RedisURI> parse(String list) {
        Urls urls = new Urls();
        for (String url : list.split(",", -1)) {
            urls.add(url.strip());
        }
        return urls.uris;
    }

    private void add(String url) {
        Matcher start = SCHEME.matcher(url);
        String scheme = start.lookingAt() ? start.group(1).toLowerCase(Locale.ROOT) : "";
        String rest = scheme.isEmpty() ? url : url.substring(start.end());
        RedisURI uri = OF_LETTUCE.contains(scheme) ? readWithLettuce(scheme + "://" + rest) : read(scheme, rest);
        if (uri.getSocket() != null && !hasNativeTransport()) {
            throw refusal("a Unix socket needs netty-transport-native-epoll or -kqueue on the class path");
        }
        if (!uris.isEmpty() && uri.getDatabase() != uris.get(0).getDatabase()) {
            throw refusal("all URLs must name the same database, as in a/2,b/2");
        }
        uris.add(uri);
    }

    private RedisURI read(String scheme, String rest) {
        int at = endOfLogin(scheme, rest);
        String address = rest.substring(at + 1);
        RedisURI uri = switch (scheme) {
            case "" -> readHost(address, !uris.isEmpty() && uris.get(0).isSsl());
            case "redis" -> readHost(address, false);
            case "rediss" -> readHost(address, true);
            case "unix" -> readSocket(address);
            default -> throw refusal("the scheme is unknown");
        };
        if (!uris.isEmpty()) {
            inherit(uri, scheme, address, at >= 0);
        }
        return at < 0 ? uri : withLogin(uri, rest.substring(0, at));
    }

    private static int endOfLogin(String scheme, String rest) {
        if (scheme.equals("unix") && rest.startsWith("/")) {
            return -1;
        }
        Matcher option = TEXT_OPTION.matcher(rest);
        return rest.lastIndexOf('@', option.find() ? option.start() : rest.length());
    }

    private void inherit(RedisURI uri, String scheme, String address, boolean hasLogin) {
        RedisURI first = uris.get(0);
        if (scheme.isEmpty() && !address.toLowerCase(Locale.ROOT).contains("verifypeer=")) {
            uri.setVerifyPeer(first.getVerifyMode());
        }
        boolean dropsTls = first.isSsl() && scheme.equals("redis");
        if (!hasLogin && !dropsTls) {
            uri.applyAuthentication(first);
        }
    }

    private RedisURI readHost(String address, boolean hasTls) {
        Matcher parts = TCP.matcher(address);
        if (!parts.matches()) {
            throw refusal("the host is missing or invalid");
        }
        RedisURI uri = readOptions(parts.group("query"), Objects.toString(parts.group("db"), ""), hasTls);
        uri.setHost(Objects.toString(parts.group("host"), parts.group("ip")));
        if (parts.group("port") != null) {
            uri.setPort(number(parts.group("port"), 1, MAX_PORT, "the port is not a number from 1 to 65535"));
        }
        return uri;
    }

    private RedisURI readSocket(String address) {
        if (!address.startsWith("/")) {
            throw refusal("the path of the socket is not absolute");
        }
        String[] parts = address.split("\\?", 2);
        RedisURI uri = readOptions(parts.length > 1 ? parts[1] : null, "", false);
        uri.setHost(null);
        uri.setSocket(decode(parts[0]));
        return uri;
    }

    /** The caller sets the host of the result. {@code query} may be null. */
    private RedisURI readOptions(String query, String path, boolean hasTls) {
        Set<Integer> databases = new HashSet<>(path.isEmpty() ? Set.of() : Set.of(database(path)));
        List<String> forLettuce = new ArrayList<>();
        for (String option : Objects.toString(query, "").split("[&;]")) {
            String name = decode(option.split("=", 2)[0]).toLowerCase(Locale.ROOT);
            String value = decode(option.substring(option.indexOf('=') + 1));
            if (name.matches("db|database")) {
                databases.add(database(value));
            } else if (OPTIONS_OF_LETTUCE.contains(name)) {
                forLettuce.add(option);
            } else if (name.matches("ssl|tls") && !hasTls && !value.matches("(?i)false|no|0")) {
                throw refusal("TLS needs the scheme rediss://");
            } else if (!name.isEmpty()) {
                Reports.warnNow("URL " + (uris.size() + 1) + ": the option " + name + " is ignored", null);
            }
        }
        if (databases.size() > 1) {
            throw refusal("it names two databases");
        }
        RedisURI uri = readWithLettuce((hasTls ? "rediss" : "redis") + "://host?" + String.join("&", forLettuce));
        databases.forEach(uri::setDatabase);
        return uri;
    }

    /** As in Lettuce, a login without a colon is a password, and an empty password is no login. */
    private static RedisURI withLogin(RedisURI uri, String login) {
        int colon = login.indexOf(':');
        char[] password = decode(login.substring(colon + 1)).toCharArray();
        if (password.length == 0) {
            return uri;
        } else if (colon <= 0) {
            return RedisURI.builder(uri).withPassword(password).build();
        }
        return RedisURI.builder(uri).withAuthentication(decode(login.substring(0, colon)), password).build();
    }

    private RedisURI readWithLettuce(String url) {
        try {
            return RedisURI.create(url);
        } catch (IllegalArgumentException | IllegalStateException quotesThePassword) {
            throw refusal("Lettuce cannot read it");
        }
    }

    private int database(String text) {
        return number(text, 0, Integer.MAX_VALUE, "the database is not a number");
    }

    private int number(String text, int least, int most, String problem) {
        int number = text.matches("\\d{1,9}") ? Integer.parseInt(text) : -1;
        if (number < least || number > most) {
            throw refusal(problem);
        }
        return number;
    }

    /** A plus, and a percent sign that begins no escape, stand for themselves. */
    private static String decode(String text) {
        String escaped = text.replaceAll("%(?!\\p{XDigit}{2})", "%25").replace("+", "%2B");
        return URLDecoder.decode(escaped, StandardCharsets.UTF_8);
    }

    private static boolean hasNativeTransport() {
        return EpollProvider.isAvailable() || KqueueProvider.isAvailable() || IOUringProvider.isAvailable();
    }

    private IllegalArgumentException refusal(String problem) {
        return new IllegalArgumentException(
                "URL " + (uris.size() + 1) + ": " + problem + "; write redis[s]://[USER:PASSWORD@]HOST[:PORT][/DB]");
    }
}
