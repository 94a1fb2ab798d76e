package compare

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kleeblatt/chaos/lab/blocks"
	"kleeblatt/internal/testing/golden"
)

// TestPagesMatchResults checks the generated tables of the manual against the raw results. -rewrite
// updates them.
func TestPagesMatchResults(t *testing.T) {
	contents := publishedBlocks(t)
	for _, file := range []string{
		"../../../docs/internals/performance.md", "../../../docs/operate/capacity.md", "../../../README.md",
	} {
		page, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		updated, err := blocks.Update(string(page), contents)
		if err != nil {
			t.Fatalf("cannot update the generated blocks of %s: %v", file, err)
		}
		golden.ExpectFileContent(t, file, updated)
	}
}

// publishedBlocks returns the generated blocks of the manual. The parts app, capacity, connections
// and node may be from other commits than the rest.
func publishedBlocks(t *testing.T) map[string]string {
	contents := map[string]string{}
	journals := map[string]*journal{}
	var others journal
	for _, p := range pageParts {
		j, err := readJournal("testdata/results/" + p.name + ".jsonl.gz")
		if err != nil {
			t.Fatal(err)
		}
		if !regexp.MustCompile(`^[0-9a-f]+$`).MatchString(j.Commit) || j.Scale != 1 || j.Program != "" ||
			j.Against != "" {
			t.Fatalf("part %s is not a full-size run of a commit without changes: %+v", p.name, j.conditions)
		}
		journals[p.name] = j
		if p.name == appName || p.name == capacityName {
			continue
		}
		contents[p.name] = p.table(j.results)
		if p.name == connectionsName || p.name == "node" {
			continue
		}
		if others.results != nil && j.conditions != others.conditions {
			t.Fatalf("part %s was measured under other conditions:\n%+v\n%+v", p.name, j.conditions, others.conditions)
		}
		others.conditions = j.conditions
		others.results = append(others.results, j.results...)
	}
	j := journals[appName]
	if strings.Contains(appTables(j.results), "| "+absent) || slices.ContainsFunc(j.results, func(r Result) bool {
		return r.Error != ""
	}) {
		t.Fatalf("part %s is incomplete:\n%s\n%s", appName, appTables(j.results), j.summary())
	}
	contents[appName] = appTable(j.results)
	contents["app-cluster"] = appClusterTable(j.results) + "\n" + workersNote(j)
	contents["app-page"] = wholePageTable(j.results)
	contents["app-memory"] = appMemoryTable(j.results)
	contents["app-pings"] = appPingsTable(j.results)
	contents["conditions"] = conditionsText(j, journals[connectionsName], journals["node"], &others)

	capacity := journals[capacityName]
	if strings.Contains(capacityTables(capacity.results), absent) {
		t.Fatalf("part %s is incomplete:\n%s", capacityName, capacity.summary())
	}
	contents["capacity-nodes"] = moreNodesTable(capacity.results) +
		fmt.Sprintf("\nThese factors and those for [CPUs](#cpus) are from commit %s, on %d CPUs (%s).\n",
			capacity.Commit, capacity.Machine.Processors, capacity.Machine.Model)
	contents["capacity-workers"] = moreWorkersTable(capacity.results)

	contents["clients"] = clientsTable(t, "testdata/results/clients.json")
	contents["headline"] = appHeadline(j)
	contents["headline-routing"] = routingHeadline(j, journals[connectionsName], journals["node"])
	return contents
}

// conditionsText has the conditions of the published tables, and names the groups whose conditions
// differ from those of the others.
func conditionsText(app, connections, node, others *journal) string {
	rest := journal{conditions: others.conditions, results: slices.Clone(others.results)}
	text := ""
	for _, group := range []struct {
		links string
		*journal
	}{
		{"[An application](#an-application)", app},
		{"[Many connections](#many-connections)", connections},
		{"[One node](#one-node)", node},
	} {
		if group.conditions == rest.conditions {
			rest.results = append(rest.results, group.results...)
		} else {
			text += "**" + group.links + ":** " + group.summary() + "\n"
		}
	}

	if text != "" {
		text += "**The other tables:** "
	}
	return text + rest.summary()
}

// workersNote states how many real CPUs the workers of the part app had.
func workersNote(app *journal) string {
	cpus := app.Machine.Processors
	note := fmt.Sprintf("The default was %s workers per node. Nodes and generator shared %d CPUs",
		defaultWorkerCount(app), cpus)
	if cpus < manyLoops {
		note += ", so **eight workers lacked real CPUs**"
	}
	return note + "."
}
