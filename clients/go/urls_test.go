package holdfast

import (
	"fmt"
	"strings"
	"testing"
)

func TestTheLastURLOfAList(t *testing.T) {
	for urls, want := range map[string]string{
		"hold_fast:7":                         ": hold_fast:7/0",
		"[::1]:7/2":                           ": [::1]:7/2",
		"h?db=2&client_name=a@b":              ": h:6379/2",
		"u:a://b%zz%2C@h":                     "u:a://b%zz, h:6379/0",
		"unix://u:p@/a?db=1":                  "u:p /a/1",
		"unix:///a@/b,h":                      ": h:6379/0",
		"rediss://u:p@a,b":                    "u:p b:6379/0 b false",
		"rediss://u:p@a?skip_verify=true,b:7": "u:p b:7/0 b true",
		"rediss://u:p@a,redis://b":            ": b:6379/0",
	} {
		all, err := parseURLs(urls, &Config{})
		if err != nil {
			t.Fatalf("%s: %v", urls, err)
		}
		last := all[len(all)-1]
		got := fmt.Sprintf("%s:%s %s/%d", last.Username, last.Password, last.Addr, last.DB)
		if last.TLSConfig != nil {
			got += fmt.Sprintf(" %s %t", last.TLSConfig.ServerName, last.TLSConfig.InsecureSkipVerify)
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", urls, got, want)
		}
	}
}

func TestBadURLsAreRefusedWithoutTheirPasswords(t *testing.T) {
	for _, urls := range []string{
		"", "a,", "a,,b", "http://a", "redis://:secret@a:x", "a:0", "a:65536", "a/1,b/2", "a/1?db=2", "a?db=2;x",
		"redis://:secret,word@a", "redis://", "a?secret", "a/secret", ":secret@a?client_name=b@c", "a:7?password=b@secret",
	} {
		if _, err := parseURLs(urls, &Config{}); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: %v", urls, err)
		}
	}
}
