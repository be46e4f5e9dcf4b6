package holdfast

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"
)

var (
	schemePattern = regexp.MustCompile(`^([a-zA-Z][a-zA-Z0-9+.-]*)://`)
	escapePattern = regexp.MustCompile(`%[0-9a-fA-F]{2}`)
	// The only option of go-redis whose value can contain an @.
	clientNamePattern = regexp.MustCompile(`[?&]client_name=.*`)
)

// address is one entry of a list of URLs.
type address struct {
	scheme   string // empty if it has none
	login    string // with its @; empty if it has none
	location string // all after the login
}

// parseURLs returns the options of each node. No error quotes a URL, which can contain a password.
func parseURLs(urls string, config *Config) (all []*redis.Options, _ error) {
	var first address
	for i, text := range strings.Split(urls, ",") {
		given := splitAddress(strings.TrimSpace(text))
		if i == 0 {
			first = given
		}
		options, err := given.inherit(first, config).options()
		if all = append(all, options); err == nil && options.DB != all[0].DB {
			err = errors.New("all URLs must name the same database")
		}
		if given.scheme == "" && given.location == "" {
			err = errors.New("it has no host")
		}
		if err != nil {
			return nil, fmt.Errorf("holdfast: URL %d: %w; write redis[s]://[USER:PASSWORD@]HOST[:PORT][/DB]", i+1, err)
		}
		if given.scheme == "" && options.TLSConfig != nil && !strings.Contains(given.location, "skip_verify=") {
			options.TLSConfig.InsecureSkipVerify = all[0].TLSConfig.InsecureSkipVerify
		}
		options.Username = cmp.Or(options.Username, config.Username)
		options.Password = cmp.Or(options.Password, config.Password)
		options.TLSConfig = cmp.Or(config.TLS, options.TLSConfig)
	}
	return all, nil
}

func splitAddress(text string) (a address) {
	if match := schemePattern.FindStringSubmatch(text); match != nil {
		a.scheme, text = strings.ToLower(match[1]), text[len(match[0]):]
	}
	at := -1
	if a.scheme != "unix" {
		at = strings.LastIndex(clientNamePattern.ReplaceAllString(text, ""), "@")
	} else if !strings.HasPrefix(text, "/") {
		at = strings.LastIndex(text, "@/")
	}
	a.login, a.location = text[:at+1], text[at+1:]
	return a
}

// inherit fills in a missing scheme and login. A login for TLS never passes to an address without TLS.
func (a address) inherit(first address, config *Config) address {
	if a.scheme == "" && first.scheme == "rediss" {
		a.scheme = first.scheme
	}
	a.scheme = cmp.Or(a.scheme, "redis")
	yieldsToConfig := config.Password != "" && strings.Contains(first.login, ":")
	if a.login == "" && !yieldsToConfig && (first.scheme != "rediss" || a.scheme != "redis") {
		a.login = first.login
	}
	return a
}

func (a address) options() (*redis.Options, error) {
	text := a.scheme + "://" + a.location
	parsed, err := url.Parse(text)
	if err != nil {
		return nil, errors.New("the host or the port is invalid")
	}
	query, queryErr := url.ParseQuery(parsed.RawQuery)
	if query.Has("ssl") || query.Has("tls") {
		return nil, errors.New("only the scheme rediss:// turns TLS on")
	}
	options, err := redis.ParseURL(text)
	if err != nil || queryErr != nil || options.DB < 0 {
		return nil, errors.New("the scheme, the database or an option is invalid")
	}
	if options.Network == "tcp" {
		_, port, _ := net.SplitHostPort(options.Addr)
		if number, err := strconv.ParseUint(port, 10, 16); err != nil || number == 0 {
			return nil, errors.New("the port is not between 1 and 65535")
		}
		if db, err := strconv.Atoi(strings.Trim(parsed.Path, "/")); err == nil && db != options.DB {
			return nil, errors.New("it names two databases")
		}
	}
	user, password, _ := strings.Cut(strings.TrimSuffix(a.login, "@"), ":")
	options.Username, options.Password = unescape(user), unescape(password)
	return options, nil
}

// unescape decodes each %XX, and keeps any other %.
func unescape(text string) string {
	return escapePattern.ReplaceAllStringFunc(text, func(escape string) string {
		decoded, _ := url.PathUnescape(escape) // the pattern has checked it
		return decoded
	})
}
