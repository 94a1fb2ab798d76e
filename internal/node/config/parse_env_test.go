package config

import (
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

// withVariables returns an environment with only the given variables.
func withVariables(variables map[string]string) environment {
	e := testEnv()
	e.lookupVariable = func(name string) (string, bool) {
		v, ok := variables[name]
		return v, ok
	}
	e.environ = func() (pairs []string) {
		for name, value := range variables {
			pairs = append(pairs, name+"="+value)
		}
		return pairs
	}
	return e
}

// A variable that resembles an option causes one warning, with advice and without its value.
func TestIgnoredVariables(t *testing.T) {
	for name, advice := range map[string]string{
		"KLEEBLATT_REALMS": "KLEEBLATT_REALM?", "KLEEBLATT_LIMITS_OUTBOX": "KLEEBLATT_LIMIT_OUTBOX?",
		"KLEEBLATT_CLUSTER_RETAIN": "KLEEBLATT_RETAIN?",
		"KLEEBLATT_LOGLEVEL":       "KLEEBLATT_LOG_LEVEL?", "kleeblatt_zone": "KLEEBLATT_ZONE?",
		"KLEEBLATT_LSITEN": "KLEEBLATT_LISTEN?",
		"KLEEBLATT_USERS":  "only in the configuration file", "KLEEBLATT_JWT_ISSUER": "only in the configuration file",
		"KLEEBLATT_CLUSTER_KEYS": "KLEEBLATT_CLUSTER_KEY?", "KLEEBLATT_YML": "KLEEBLATT_YAML?",
		"KLEEBLATT_CONFIG_FILE": "--help", "KLEEBLATT_GOSSIP_PORT": "--help",
		"KLEEBLATT_REALM": "", "KLEEBLATT_SECRET": "", "KLEEBLATT_NODE": "", "KLEEBLATT_LONG": "",
		"KLEEBLATT_ADMIN_SERVICE_HOST":        "",
		"KLEEBLATT_GOSSIP_PORT_7946_UDP_ADDR": "", "KLEEBLATT_HEALTH_SERVICE_PORT_HTTP": "", "REALMS": "",
	} {
		c, err := parse(nil, withVariables(map[string]string{name: "hush"}))
		got := strings.Join(c.Warnings, "\n")
		if err != nil || len(c.Warnings) != min(len(advice), 1) || !strings.Contains(got, advice) ||
			strings.Contains(got, "hush") ||
			(advice != "" && !strings.HasPrefix(got, name+": ")) {
			t.Errorf("setting %s gave the warnings %q (error %v), want the advice %q without the value",
				name, got, err, advice)
		}
	}
}

// Flags win over the environment, and the environment over the file, lists as a whole.
func TestVariablesOverrideFileAndFlagsOverrideVariables(t *testing.T) {
	file := testutil.TempFile(t,
		"k.yaml", "name: file\nlog_level: debug\nrealm: [a, b]\nslow_consumer: drop\nlimits: {calls: 5}\n")
	c, err := parse([]string{"--name", "flag"}, withVariables(map[string]string{
		"KLEEBLATT_CONFIG": file, "KLEEBLATT_NAME": "variable", "KLEEBLATT_LOG_LEVEL": "warn", "KLEEBLATT_REALM": "c",
		"KLEEBLATT_LIMIT_CALLS": "7", "KLEEBLATT_LEAVE_GRACE": "5s",
	}))
	if err != nil {
		t.Fatal(err)
	}
	if c.Name != "flag" || c.LogLevel.String() != "WARN" || len(c.Realms) != 1 || c.Realms[0].Name != "c" ||
		c.SlowConsumer != SlowConsumerDrop || c.Limits.CallsPerSession != 7 || c.Cluster.LeaveGrace.String() != "5s" {
		t.Errorf("parsing gave %+v, want the flag to override the variables, and those the file", c)
	}
	other := testutil.TempFile(t, "other.yaml", "name: other\n")
	c, err = parse([]string{"--config", other}, withVariables(map[string]string{"KLEEBLATT_CONFIG": file}))
	if err != nil || c.Name != "other" {
		t.Errorf("--config does not win: %s, %v", c.Name, err)
	}
}

// A list has commas or lines between its values, and a value may have commas of its own.
func TestVariablesWithLists(t *testing.T) {
	for _, c := range []struct {
		flag, value string
		want        []string
	}{
		{"join", "10.0.0.1:7946,10.0.0.2:7946", []string{"10.0.0.1:7946", "10.0.0.2:7946"}},
		{"join", " 10.0.0.1:7946 , 10.0.0.2:7946,\n", []string{"10.0.0.1:7946", "10.0.0.2:7946"}},
		{"join", "10.0.0.1:7946\r\n\r\n10.0.0.2:7946\r\n", []string{"10.0.0.1:7946", "10.0.0.2:7946"}},
		{"listen", "ws://127.0.0.1:1/a,b\nrs://127.0.0.1:2", []string{"ws://127.0.0.1:1/a,b", "rs://127.0.0.1:2"}},
		{
			"realm", "realm1,bank,strict,conflict=standby,shop",
			[]string{"realm1", "bank,strict,conflict=standby", "shop"},
		},
		{"realm", "bank,strict\nshop", []string{"bank,strict", "shop"}},
		{"history", "r,com.a,events=5,r,com.b,match=prefix", []string{"r,com.a,events=5", "r,com.b,match=prefix"}},
		{"history", "r,com.a,r,com.b", []string{"r,com.a", "r,com.b"}},
		{"join", " ,", nil},
	} {
		if got := findFlag(c.flag).splitListValue(trimInvisibleSpace(c.value)); !slices.Equal(got, c.want) {
			t.Errorf("%s %q: %q, not %q", c.flag, c.value, got, c.want)
		}
	}
}

// Unrelated variables have no effect: those that Kubernetes sets for services, empty ones from a
// template, and those that hold an operator's secrets.
func TestForeignVariablesAreIgnored(t *testing.T) {
	usual := mustParse(t)
	others := map[string]string{
		"KLEEBLATT_PORT": "tcp://10.0.0.11:8080", "KLEEBLATT_SERVICE_HOST": "10.0.0.11",
		"KLEEBLATT_SERVICE_PORT":       "8080",
		"KLEEBLATT_PORT_8080_TCP_ADDR": "10.0.0.11", "KLEEBLATT_ADMIN_PORT": "tcp://10.0.0.12:9090",
		"KLEEBLATT_SECRET":    "hush",
		"KLEEBLATT_PROCESSES": "1", "KLEEBLATT_NONSENSE": "x", "KLEEBLATT_JOIN": "", "KLEEBLATT_NAME": " \n",
		"KLEEBLATT_CONFIG": "",
	}
	if c, err := parse(nil, withVariables(others)); err != nil || !reflect.DeepEqual(c, usual) {
		t.Errorf("with foreign variables, parsing gave %+v (error %v), want the defaults", c, err)
	}
	t.Setenv("KLEEBLATT_KEY", "hush")
	file := testutil.TempFile(t, "k.yaml", "users: [{authid: joe, role: r, ticket: {env: KLEEBLATT_KEY}}]")
	if c, err := parse([]string{"--config", file}, withVariables(map[string]string{"KLEEBLATT_KEY": "hush"})); err !=
		nil || c.Key != "" {
		t.Errorf("a user's secret was read as a key path: %v", err)
	}
}

// No option has a name that Kubernetes gives to a variable, or that has another meaning already. An
// option that fails here needs another name.
func TestVariableNamesDoNotCollide(t *testing.T) {
	kubernetes := regexp.MustCompile(`_(PORT|SERVICE_HOST|SERVICE_PORT)(_|$)`)
	taken := []string{
		"KLEEBLATT_SECRET", "KLEEBLATT_PROCESSES", "KLEEBLATT_LONG", "KLEEBLATT_NODE", "KLEEBLATT_PYTHON",
		configFileEnvVar,
	}
	seen := map[string]bool{}
	for i := range options {
		name := options[i].envVarName()
		if kubernetes.MatchString(name) || slices.Contains(taken, name) || seen[name] {
			t.Errorf("%s is not free for --%s", name, options[i].flagName())
		}
		seen[name] = true
	}
}

// An invalid value is reported with the variable's name. An empty KLEEBLATT_ANONYMOUS disables
// anonymous access, as an empty key does in the file.
func TestVariablesWithMistakes(t *testing.T) {
	_, err := parse(nil,
		withVariables(map[string]string{"KLEEBLATT_LISTEN": "ws://0.0.0.0:8080/ws", "KLEEBLATT_WORKERS": "many"}))
	for _, want := range []string{
		"KLEEBLATT_LISTEN: anyone who can reach ws://0.0.0.0:8080/ws", `KLEEBLATT_WORKERS: "many" is not a number`,
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, not: %s", err, want)
		}
	}
	file := testutil.TempFile(t, "k.yaml", "anonymous: guest\nusers: [{authid: joe, role: r, ticket: x}]")
	if c, err := parse([]string{"--config", file}, withVariables(map[string]string{"KLEEBLATT_ANONYMOUS": ""})); err !=
		nil || c.Anonymous != "" {
		t.Errorf("the anonymous role is %q, %v", c.Anonymous, err)
	}
}

// If --config is given twice, the last file is used, with a warning.
func TestLastConfigFlagWins(t *testing.T) {
	a := testutil.TempFile(t, "a.yaml", "name: a\nworkers: 1\n")
	b := testutil.TempFile(t, "b.yaml", "name: b\n")
	c := mustParse(t, "--config", a, "--config", b)
	if c.Name != "b" || c.Workers != 4 || len(c.Warnings) != 1 ||
		!strings.Contains(c.Warnings[0], "--config: specified twice, so the node reads "+b) {
		t.Errorf("%s, %d workers, warnings %q", c.Name, c.Workers, c.Warnings)
	}
	if c := mustParse(t, "--config", b, "--config", b); len(c.Warnings) != 0 {
		t.Errorf("warnings %q", c.Warnings)
	}
}
