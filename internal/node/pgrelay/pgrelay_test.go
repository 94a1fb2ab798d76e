package pgrelay

import (
	"crypto/tls"
	"fmt"
	"regexp"
	"strings"
	"testing"
)

func TestURLsOfHostingProviders(t *testing.T) {
	for url, want := range map[string]string{
		"postgresql://app:pw@db.example/shop?sslmode=require&channel_binding=require":              "app pw",
		"postgres://app.id:pw@db.example:6543/shop?sslmode=require&pgbouncer=true&supa=pooler.x":   "app.id pw",
		"postgresql://app:pw@db.example/shop?sslmode=verify-full&sslrootcert=system&schema=public": "app pw",
		"postgres://app@server:p@w#?@db.example/shop?ssl=true":                                     "app@server p@w#?",
		"postgresql+psycopg://app:p%2Fw@db.example/shop?sslmode=no-verify\n":                       "app p/w",
		"jdbc:postgresql://db.example/shop?user=app&password=pw&sslmode=require":                   "app pw",
		"'postgres://app:p$w@db.example/shop?sslmode=require'":                                     "app p$w",
		"host=db.example dbname=shop user=app sslmode=require password='p w;a=b'":                  "app p w;a=b",
		"host=db.example dbname=shop user=app sslmode=require password=p;w":                        "app p;w",
		"host=db.example dbname=shop user=app password=pw sslmode=require":                         "app pw",
	} {
		c, _, err := parseURL(url)
		if err != nil {
			t.Errorf("cannot parse the database URL %q: %v", url, err)
			continue
		}
		if c.User+" "+c.Password != want || c.Host != "db.example" || c.Database != "shop" || c.TLSConfig == nil ||
			len(c.Fallbacks) > 0 || len(c.RuntimeParams) != 2 {
			t.Errorf("%s: got %+v", url, c)
		}
	}
}

// FuzzPasswordStaysSecret checks the error, and the fields that errors of a connection name.
func FuzzPasswordStaysSecret(f *testing.F) {
	for _, special := range []string{"", "@", "/", "1/", "?", "#", "%", "@a/", "1/a?", "1/a?b=", " ", "@[", "\x00"} {
		f.Add(special, "")
		f.Add("", special)
	}
	f.Fuzz(func(t *testing.T, before, after string) {
		expectHidden(t, "postgres://app:"+before+"hunter2"+after+"@db.example/shop?sslmode=disable")
	})
}

func expectHidden(t *testing.T, url string) {
	t.Helper()
	c, ignored, err := parseURL(url)
	shown := fmt.Sprint(err)
	if err == nil {
		shown = fmt.Sprint(c.User, c.Database, ignored)
		for _, a := range attemptsOf(c) {
			shown += a.Host
		}
		for name, value := range c.RuntimeParams {
			shown += name
			if value != "hunter2" { // an error names an unknown parameter, such as Pwd, without its value
				shown += value
			}
		}
	}

	if strings.Contains(shown, "hunter2") {
		t.Errorf("%q shows %s", url, shown)
	}
}

func TestPasswordStaysSecretInTheSyntaxOfOtherDrivers(t *testing.T) {
	for _, start := range []string{
		"host=db", "Host=db", "Server=db", "host=db user=app", "host=db dbname=shop", "host=db user=", "pgsql:host=db",
		"Driver={PostgreSQL}", "host=db sslmode=verify-full sslrootcert=/missing", "host=db hostaddr=::1",
		"hostaddr=::1",
		"postgres://db", "postgres://db:5432", "postgres://db/shop", "postgres://app@db/shop?sslmode=disable",
		"jdbc:postgresql://db/shop?user=app", "postgres://db/shop?options=-c%20a=b",
		"postgres://db/shop?connect_timeout=1",
	} {
		for _, separator := range []string{";", "; ", ",", "&", "?", "&amp;", "|", "/", "%26", "\n", `\n`, " "} {
			for _, key := range []string{"password=", "Password=", "PWD=", "sslpassword="} {
				for _, password := range []string{"hunter2", "a@hunter2", "hunter2;Pooling=true"} {
					isUnknownParameter := key != "password=" && key != "sslpassword=" && password != "hunter2"
					if !isUnknownParameter || !strings.Contains("&? \n", separator) {
						expectHidden(t, start+separator+key+password)
					}
				}
			}
		}
	}

	for _, url := range []string{
		"app:hunter2@db/shop?sslmode=require", "app:hunter2@tcp(db:5432)/shop?a=b", "host=app:hunter2@db",
		"postgres://app%3Ahunter2@db/shop", "postgres://app%3Ahunter2%40db/shop", "postgres://app;password=hunter2@db",
		`{"host":"db","password":"hunter2=="}`, "Host=db; Password=a hunter2=b", `"postgres://app:hunter2@db"`,
	} {
		expectHidden(t, url)
	}
}

func FuzzParseBatch(f *testing.F) {
	f.Add(`{"sequence":"s","receipt":"","base_n":5,"excluded":["bob"]}`,
		"1\t3\t[\"cat\"]\t[\"a\", [], {}]\n2\t\t\t[\"a\", [1], {}]")
	f.Fuzz(func(t *testing.T, header, lines string) {
		b, err := parseBatch([]byte(header), []byte(lines))
		if err != nil {
			return
		}
		for i := range b.items {
			if body := string(b.appendPublication(nil, &b.items[i], "")); string(b.Excluded) != "[]" &&
				!strings.Contains(body, "_authid") {
				t.Errorf("%s has no filter", body)
			}
		}
	})
}

func TestSecurityParametersAreHonouredOrRefused(t *testing.T) {
	for want, queries := range map[string]string{
		"optional": "gssencmode=prefer gssencmode=disable gssEncMode=allow ssl=false requiressl=0 sslcompression=1 row_security=on app.auth=1",
		"required": "ssl=require ssl=1 requiressl=1 sslMode=require",
		"verified": "ssl=verify-full sslaccept=strict",
		"TLS 1.3":  "ssl_min_protocol_version=TLSv1.3",
		"bound":    "channelBinding=require",
		"refused": "gssencmode=require sslcrl=a.crl sslcrldir=a requirepeer=postgres sslidentity=a.p12 sslfactory=com.example.Pinning " +
			"trustServerCertificate=false ssl.ca=a.pem ssl_min_protocol_version=TLSv9 sslmode=disable&requiressl=1 hostaddr=db",
	} {
		for query := range strings.FieldsSeq(queries) {
			got := "optional"
			switch c, _, err := parseURL("postgres://app@db.example/shop?" + query); {
			case err != nil:
				got = "refused"
			case c.ChannelBinding == "require":
				got = "bound"
			case c.TLSConfig.MinVersion == tls.VersionTLS13:
				got = "TLS 1.3"
			case len(c.Fallbacks) == 0 && c.TLSConfig.InsecureSkipVerify:
				got = "required"
			case len(c.Fallbacks) == 0:
				got = "verified"
			}
			if got != want {
				t.Errorf("%s: got %s, want %s", query, got, want)
			}
		}
	}
}

func TestSchemaHasNoPlaceholderOfAMigrationTool(t *testing.T) {
	if found := regexp.MustCompile(`.*([%?]|[^:\w]:\w|\$\d|[^\n -~]).*`).FindString(Schema); found != "" {
		t.Errorf("the schema has a placeholder or a character outside printable ASCII in %q", found)
	}
}
