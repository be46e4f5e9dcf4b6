package holdfast

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"
)

const urlForm = "redis[s]://[USER:PASSWORD@]HOST[:PORT][/DB], with rediss:// for TLS"

var (
	// The login is cut off before go-redis reads the rest, because a password may contain /, ?, # and @.
	partsPattern  = regexp.MustCompile(`(?s)^(?:([a-zA-Z][a-zA-Z0-9+.-]*)://)?((?:[^/:?][^:?]*)?(?::.*)?@)?([^?]*)(.*)`)
	escapePattern = regexp.MustCompile(`%[0-9a-fA-F]{2}`)
	// A login that may end in the value of an option. The password would then go to the wrong host.
	ambiguousLoginPattern = regexp.MustCompile(`(@.*|^[^:]*:\d+(/\d*)?)\?\w+=`)
	// go-redis would ignore the first of two databases, and all options beside a semicolon.
	ambiguityPattern = regexp.MustCompile(`^[^/]+/\d.*[?&]db=|\?.*;`)
)

// address is one entry of a list of URLs. Each part can be empty. The login includes its @, and the query its ?.
type address struct{ scheme, login, location, query string }

// parseURLs returns the options of each node. No error quotes a URL, which can contain a password.
func parseURLs(urls string, config *Config) (all []*redis.Options, _ error) {
	var first address
	for i, text := range strings.Split(urls, ",") {
		parts := partsPattern.FindStringSubmatch(strings.TrimSpace(text))
		given := address{strings.ToLower(parts[1]), parts[2], parts[3], parts[4]}
		if i == 0 {
			first = given
		}

		options := given.inherit(first, config).options()
		if options == nil {
			return nil, fmt.Errorf("holdfast: URL %d: it is invalid, or has an unknown option; write %s", i+1, urlForm)
		}
		if all = append(all, options); options.DB != all[0].DB {
			return nil, fmt.Errorf("holdfast: URL %d: all URLs must name the same database, as in a/2,b/2", i+1)
		}

		options.Username = cmp.Or(options.Username, config.Username)
		options.Password = cmp.Or(options.Password, config.Password)
		options.TLSConfig = cmp.Or(config.TLS, options.TLSConfig)
	}
	return all, nil
}

// inherit fills in what a lacks. A login for TLS never passes to an address without TLS.
func (a address) inherit(first address, config *Config) address {
	if a.scheme == "" {
		a.scheme, a.query = "redis", cmp.Or(a.query, first.query)
		if first.scheme == "rediss" {
			a.scheme = first.scheme
		}
	}
	yieldsToConfig := config.Password != "" && strings.Contains(first.login, ":")
	if a.login == "" && !yieldsToConfig && (first.scheme != "rediss" || a.scheme != "redis") {
		a.login = first.login
	}
	return a
}

// options returns nil if the address is invalid.
func (a address) options() *redis.Options {
	options, err := redis.ParseURL(a.scheme + "://" + a.location + a.query)
	if err != nil || a.location == "" || options.DB < 0 || ambiguityPattern.MatchString(a.location+a.query) {
		return nil
	}
	_, port, _ := net.SplitHostPort(options.Addr)
	if number, err := strconv.ParseUint(port, 10, 16); options.Network == "tcp" && (err != nil || number == 0) {
		return nil
	}

	if ambiguousLoginPattern.MatchString(a.login) {
		return nil
	}
	user, password, _ := strings.Cut(strings.TrimSuffix(a.login, "@"), ":")
	options.Username, options.Password = unescape(user), unescape(password)
	return options
}

// unescape decodes each %XX, and keeps any other %.
func unescape(text string) string {
	return escapePattern.ReplaceAllStringFunc(text, func(escape string) string {
		decoded, _ := url.PathUnescape(escape) // the pattern has checked it
		return decoded
	})
}
