package holdfast.lock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.lettuce.core.RedisURI;
import io.lettuce.core.SslVerifyMode;
import java.util.List;
import org.junit.jupiter.api.Test;

class UrlsTest {
    @Test
    void hostsAndDatabasesAreRead() {
        List<RedisURI> uris = Urls.parse(" hold_fast:7/2 , REDIS://u:a@b#/?@[::1]?db=2,h/2?clientName=a@b");
        assertEquals("[hold_fast:7, [::1]:6379, h:6379]", uris.stream().map(Node::new).toList().toString());
        assertEquals(List.of(2, 2, 2), uris.stream().map(RedisURI::getDatabase).toList());
        assertEquals("a@b", uris.get(2).getClientName());
    }

    @Test
    void laterAddressesInheritTlsButNoLoginWithoutIt() {
        List<RedisURI> uris = Urls.parse("rediss://u:pw@a?verifyPeer=CA,b,rediss://c,redis://d");
        assertEquals(List.of(true, true, true, false), uris.stream().map(RedisURI::isSsl).toList());
        assertEquals(List.of(true, true, true, false), uris.stream().map(uri -> uri.toString().contains("@")).toList());
        assertEquals(SslVerifyMode.CA, uris.get(1).getVerifyMode());
        assertEquals(SslVerifyMode.FULL, uris.get(2).getVerifyMode());
    }

    @Test
    void badUrlIsRefusedWithoutItsPassword() {
        for (String urls : List.of("", "a,", "http://:secret@a", "u:secret,x@a", "a/1,b/2", "a/2,b", "a:0", "a:65536",
                "a/db2", "a/1?db=2", ":secret@a?ssl=true", "redis://", "unix://secret", "a?secret=1", "a:secret",
                ":secret@a?clientName=b@c", "a:7?password=b@secret")) {
            var error = assertThrows(IllegalArgumentException.class, () -> Urls.parse(urls), urls);
            assertFalse(Errors.describe(error).contains("secret"));
        }
    }
}
