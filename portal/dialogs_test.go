package portal_test

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
	"nekoq/services/testkit/process"
	"nekoq/test/harness"
)

// notOpeners end in an ellipsis, but open no dialog of the portal.
var notOpeners = []string{"Checking …", "More …", "New job …", "Select …", "Upload …", "Working …"}

// The tour finds the dialogs by itself, on the pages that it is given. Every other test checks the dialogs that it
// uses in the same way, so a button that only a rare state offers needs that state here, or a test that clicks it.
func TestEveryDialogFitsSmallWindows(t *testing.T) {
	t.Parallel()
	opened := map[string]bool{}
	t.Run("demo", func(t *testing.T) { maps.Copy(opened, tourDemo(t).Opened) })
	t.Run("cluster", func(t *testing.T) { maps.Copy(opened, tourCluster(t).Opened) })
	t.Run("rare states", func(t *testing.T) { maps.Copy(opened, tourRareStates(t).Opened) })

	tests := readAll(t, "*_test.go")
	for _, label := range openerLabels(t) {
		isClicked := strings.Contains(tests, "Click("+strconv.Quote(label)+")")
		if !opened[label] && !isClicked && !slices.Contains(notOpeners, label) {
			t.Errorf("neither the tour nor another test has opened %q", label)
		}
	}
}

func tourDemo(t *testing.T) *portaltest.DialogTour {
	bin, err := harness.Binary(t.TempDir())
	require.NoError(t, err)
	demo := process.StartDemo(t, bin, nil, "portal.files=.")
	aliases := pageAliases(t, demo)

	page := portaltest.At(t, demo.URL("")).Open("/portal/")
	page.Expect("404") // pages ask for optional things, such as a draft
	tour := page.TourDialogs()

	paths := appendLinkedPages(slices.Clone(detailPages), page)
	for i := 0; i < len(paths); i++ {
		path, isAlias := aliases[paths[i]]
		if !isAlias {
			path = paths[i]
		}
		page.Go("/portal/" + path)
		page.Rest()
		paths = appendLinkedPages(paths, page)
		tour.VisitPage()
	}
	return tour
}

func tourCluster(t *testing.T) *portaltest.DialogTour {
	members := portaltest.StartCluster(t)
	page := members[0].Open("/portal/cluster")
	tour := page.TourDialogs()

	tour.VisitPage()
	for _, member := range members {
		page.Go("/portal/cluster/" + member.ID)
		tour.VisitPage()
	}
	return tour
}

func tourRareStates(t *testing.T) *portaltest.DialogTour {
	server := startWithResponses(t, map[string]string{
		"/v1/system/cluster": `{"leader_id": "n1", "seen_from": "n1", "pending_version": 8,
			"quorum": {"state": "ok", "voters": 1, "alive": 1, "needed": 1}, "nodes": [
			{"id": "n1", "role": "leader", "leader": true, "voter": true, "alive": true, "ready": true},
			{"id": "n2", "role": "replica", "alive": true, "ready": true, "lag": 7}]}`,
	})
	server.Do("PUT", "/v1/mq/topics/paid", `{"keep_messages":10}`)
	server.Do("POST", "/v1/mq/topics/paid/prepared", `{"messages":[{"text":"three cats"}]}`)
	server.Do("POST", "/v1/naming/instances", `{"instances":[{"service":"shop","addresses":["127.0.0.1"],"port":80,"persistent":true}]}`)
	server.Do("PUT", configAPI+"/items/default/shop/greeting/draft", `{"content":"Hello"}`)

	page := server.Open("/portal/")
	page.Expect("404")
	tour := page.TourDialogs()
	for _, path := range []string{"cluster", "messages/topics/paid", "services/shop?area=default", "config?show=changes", "config/shop/greeting?area=default"} {
		page.Go("/portal/" + path)
		tour.VisitPage()
	}
	return tour
}

// openerLabels returns the fixed texts of all pages that end in an ellipsis.
func openerLabels(t *testing.T) []string {
	labels := slices.DeleteFunc(textsOf(readAll(t, "pages/*.js")), func(text string) bool {
		return !strings.HasSuffix(text, " …") || placeholder.MatchString(text)
	})
	slices.Sort(labels)
	return slices.Compact(labels)
}

// readAll returns the text of all the files that match a pattern.
func readAll(t *testing.T, pattern string) string {
	files, err := filepath.Glob(pattern)
	require.NoError(t, err)

	var all strings.Builder
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		all.Write(text)
	}
	return all.String()
}
