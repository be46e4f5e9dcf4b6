package holdfast.lock;

import io.lettuce.core.RedisURI;
import io.lettuce.core.internal.HostAndPort;
import io.lettuce.core.resource.EpollProvider;
import io.lettuce.core.resource.IOUringProvider;
import io.lettuce.core.resource.KqueueProvider;
import java.net.URLDecoder;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Objects;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** Reads a list of addresses. No error quotes a part of it, because any part may be a misplaced password. */
final class Urls {
    private static final String FORM = "redis[s]://[USER:PASSWORD@]HOST[:PORT][/DB], with rediss:// for TLS";
    private static final String CUT_PASSWORD = "it may be the rest of a password. Write a comma in a password as %2C, "
            + "and begin an address that has its own login with redis:// or rediss://";
    /** It suits a user without a password. With an empty one, Lettuce would not log in at all. */
    private static final String ANY_PASSWORD = "nopass";
    /**
     * The login is cut off before Lettuce reads the rest, because a password may contain any punctuation. The path of a
     * socket is no login, and an option before the first colon ends it.
     */
    private static final Pattern PARTS = Pattern.compile(
            "(?is)(?:([a-z][a-z0-9+.-]*)://)?((?!(?<=^unix://)/)(?:(?!\\?\\w+=)[^:])*(?::.*)?@)?([^?]*)(.*)");
    /** A login that may end in the value of an option. The password would then go to the wrong host. */
    private static final Pattern AMBIGUOUS_LOGIN = Pattern.compile("(@.*|^\\[.*|^[^:]*:\\d+(/\\d*)?)\\?\\w+=");
    /** Lettuce would ignore port 0, an invalid or a second database, and an option that it does not know. */
    private static final Pattern UNDERSTOOD = Pattern.compile("(?i)(?!rediss?://[^/]*/\\d.*[?&](db|database)=)"
            + "(rediss?://[^/?#=]+(?<!:0)(/\\d*)?|unix:///[^?#]+)"
            + "([?&]((db|database)=\\d+|(timeout|clientName|libraryName|libraryVersion|verifyPeer)=[^&;#]*))*");

    private Urls() {}

    /** Each part can be empty. The login includes its {@code @}, and the query its {@code ?}. */
    private record Url(String scheme, String login, String location, String query) {
        static Url split(String text) {
            Matcher parts = PARTS.matcher(text.strip());
            parts.matches();
            String scheme = Objects.toString(parts.group(1), "").toLowerCase(Locale.ROOT).replace("valkey", "redis");
            return new Url(scheme, Objects.toString(parts.group(2), ""), parts.group(3), parts.group(4));
        }

        /** A login for TLS never passes to an address without TLS. */
        Url inherit(Url first) {
            boolean firstHasTls = first.scheme.equals("rediss");
            boolean keepsLogin = !login.isEmpty() || firstHasTls && scheme.equals("redis");
            return new Url(scheme.isEmpty() ? (firstHasTls ? "rediss" : "redis") : scheme,
                    keepsLogin ? login : first.login, location, (scheme + query).isEmpty() ? first.query : query);
        }
    }

    static List<RedisURI> parse(String list) {
        return parse(list, "");
    }

    /** {@code otherPassword} is for each URL that has none, and can be empty. */
    static List<RedisURI> parse(String list, String otherPassword) {
        List<Url> urls = Stream.of(list.split(",", -1)).map(Url::split).toList();
        refuseCutPassword(urls);

        List<RedisURI> uris = new ArrayList<>();
        for (Url given : urls) {
            Url url = given.inherit(urls.getFirst());
            RedisURI uri = locate(url.scheme + "://" + url.location + url.query);
            String name = "URL " + (uris.size() + 1) + ": ";
            if (uri == null || AMBIGUOUS_LOGIN.matcher(url.login).find()) {
                throw new IllegalArgumentException(name + "it is invalid, or has an unknown option; write " + FORM);
            } else if (uri.getSocket() != null && !hasNativeTransport()) {
                throw new IllegalArgumentException(
                        name + "a Unix socket needs netty-transport-native-epoll or -kqueue on the class path");
            } else if (!uris.isEmpty() && uri.getDatabase() != uris.getFirst().getDatabase()) {
                throw new IllegalArgumentException(name + "all URLs must name the same database, as in a/2,b/2");
            }
            uris.add(withLogin(uri, url.login.replaceFirst("@\\z", ""), otherPassword));
        }
        return uris;
    }

    private static void refuseCutPassword(List<Url> urls) {
        for (int i = 0; i < urls.size(); i++) {
            // A connection string of StackExchange.Redis can begin with `password=`.
            Url url = urls.get(i);
            if (url.scheme.isEmpty() && !url.login.isEmpty() && (i > 0 || url.login.matches("(?s)\\w+=.*"))) {
                throw new IllegalArgumentException("URL " + (i + 1) + ": " + CUT_PASSWORD);
            }
        }
    }

    /** Reads a URL without a login. Returns null if it is invalid. */
    private static RedisURI locate(String url) {
        if (!UNDERSTOOD.matcher(url).matches()) {
            return null;
        }
        try {
            RedisURI uri = RedisURI.create(url.replaceFirst("^unix:", "redis-socket:"));
            if (uri.getHost() != null) {
                // Lettuce leaves the port in a name with an underscore, and the brackets around an IPv6 address.
                HostAndPort host = HostAndPort.parse(uri.getHost());
                uri.setHost(host.getHostText());
                uri.setPort(host.hasPort() ? host.getPort() : uri.getPort());
            }
            return uri;
        } catch (IllegalArgumentException | IllegalStateException quotesTheUrl) {
            return null;
        }
    }

    /** A single word is the password, unless there is another one. As a user name, it would appear in the ACL LOG. */
    private static RedisURI withLogin(RedisURI uri, String login, String otherPassword) {
        String[] words = (login.contains(":") || !otherPassword.isEmpty() ? login : ":" + login).split(":", 2);
        String user = decode(words[0]);
        String password = words.length == 2 && !words[1].isEmpty() ? decode(words[1]) : otherPassword;
        if (!user.isEmpty()) {
            return RedisURI.builder(uri).withAuthentication(user, password.isEmpty() ? ANY_PASSWORD : password).build();
        }
        return password.isEmpty() ? uri : RedisURI.builder(uri).withPassword(password.toCharArray()).build();
    }

    /** A plus, and a percent sign that begins no escape, stand for themselves. */
    private static String decode(String text) {
        String escaped = text.replaceAll("%(?!\\p{XDigit}{2})", "%25").replace("+", "%2B");
        return URLDecoder.decode(escaped, StandardCharsets.UTF_8);
    }

    private static boolean hasNativeTransport() {
        return EpollProvider.isAvailable() || KqueueProvider.isAvailable() || IOUringProvider.isAvailable();
    }
}
