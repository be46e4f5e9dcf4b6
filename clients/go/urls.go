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

const cutPassword = "it may be the rest of a password. Write a comma in a password as %2C, and begin an address " +
	"that has its own login with redis:// or rediss://"

// anyPassword suits a user without a password. With an empty one, go-redis would not log in at all.
const anyPassword = "nopass"

var (
	schemePattern = regexp.MustCompile(`(?s)^(?:([a-zA-Z][a-zA-Z0-9+.-]*)://)?(.*)`)
	// An option before the first colon ends the part that can be a login.
	optionPattern = regexp.MustCompile(`^([^:]*?)\?\w+=`)
	escapePattern = regexp.MustCompile(`%[0-9a-fA-F]{2}`)
	// A login that may end in the value of an option. The password would then go to the wrong host.
	ambiguousLoginPattern = regexp.MustCompile(`(@.*|^\[.*|^[^:]*:\d+(/\d*)?)\?\w+=`)
	// The start of a part of a connection string of StackExchange.Redis, such as password=.
	settingPattern = regexp.MustCompile(`^\w+=`)
	// go-redis would ignore the first of two databases, all options beside a semicolon, and a fragment.
	ambiguityPattern = regexp.MustCompile(`^[^/]+/\d.*[?&]db=|\?.*;|#`)
)

// address is one entry of a list of URLs. Each part can be empty. The login includes its @, and the query its ?.
type address struct{ scheme, login, location, query string }

// parseURLs returns the options of each node. No error quotes a URL, which can contain a password.
func parseURLs(urls string, config *Config) (all []*redis.Options, _ error) {
	var addresses []address
	for i, text := range strings.Split(urls, ",") {
		given := splitURL(strings.TrimSpace(text))
		if given.scheme == "" && given.login != "" && (i > 0 || settingPattern.MatchString(given.login)) {
			return nil, fmt.Errorf("holdfast: URL %d: %s", i+1, cutPassword)
		}
		addresses = append(addresses, given)
	}

	for i, given := range addresses {
		options := given.inherit(addresses[0]).options(config)
		if options == nil {
			return nil, fmt.Errorf("holdfast: URL %d: it is invalid, or has an unknown option; write %s", i+1, urlForm)
		}
		if all = append(all, options); options.DB != all[0].DB {
			return nil, fmt.Errorf("holdfast: URL %d: all URLs must name the same database, as in a/2,b/2", i+1)
		}

		options.TLSConfig = cmp.Or(config.TLS, options.TLSConfig)
	}
	return all, nil
}

// splitURL cuts off the login before go-redis reads the rest, because a password may contain /, ?, # and @.
func splitURL(text string) address {
	parts := schemePattern.FindStringSubmatch(text)
	scheme, rest := strings.Replace(strings.ToLower(parts[1]), "valkey", "redis", 1), parts[2]

	start := rest
	if scheme == "unix" && strings.HasPrefix(rest, "/") {
		start = ""
	} else if found := optionPattern.FindStringSubmatch(rest); found != nil {
		start = found[1]
	}
	login := start[:strings.LastIndex(start, "@")+1]
	location, _, _ := strings.Cut(rest[len(login):], "?")
	return address{scheme, login, location, rest[len(login)+len(location):]}
}

// inherit fills in what a lacks. A login for TLS never passes to an address without TLS.
func (a address) inherit(first address) address {
	if a.scheme == "" {
		a.scheme, a.query = "redis", cmp.Or(a.query, first.query)
		if first.scheme == "rediss" {
			a.scheme = first.scheme
		}
	}
	if a.login == "" && (first.scheme != "rediss" || a.scheme != "redis") {
		a.login = first.login
	}
	return a
}

// options returns nil if the address is invalid.
func (a address) options(config *Config) *redis.Options {
	options, err := redis.ParseURL(a.scheme + "://" + a.location + a.query)
	if err != nil || a.location == "" || options.DB < 0 || ambiguityPattern.MatchString(a.location+a.query) {
		return nil
	}
	_, port, _ := net.SplitHostPort(options.Addr)
	if number, err := strconv.ParseUint(port, 10, 16); options.Network == "tcp" && (err != nil || number == 0) {
		return nil
	}

	if ambiguousLoginPattern.MatchString(a.login) || options.Network == "tcp" && strings.Contains(a.location, "=") {
		return nil
	}
	options.Username, options.Password = a.credentials(config)
	return options
}

// credentials reads the login. A single word is the password, unless config has one. As a user name, the password would
// appear in the server's ACL LOG.
func (a address) credentials(config *Config) (user, password string) {
	user, password, hasColon := strings.Cut(strings.TrimSuffix(a.login, "@"), ":")
	if !hasColon && config.Password == "" {
		user, password = "", user
	}

	password = cmp.Or(unescape(password), config.Password)
	if user != "" {
		return unescape(user), cmp.Or(password, anyPassword)
	}
	return config.Username, password
}

// unescape decodes each %XX, and keeps any other %.
func unescape(text string) string {
	return escapePattern.ReplaceAllStringFunc(text, func(escape string) string {
		decoded, _ := url.PathUnescape(escape) // the pattern has checked it
		return decoded
	})
}
