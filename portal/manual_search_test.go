package portal_test

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"

	"nekoq/portal/portaltest"
)

// answers has ordinary questions, each with the section that answers it. They are model-labelled.
var answers = map[string]string{
	"how to watch a key prefix":            "build/kv.html#watch-for-changes",
	"compare and swap a key":               "build/kv.html#update-a-key-safely-with-compare-and-set",
	"key with ttl":                         "build/kv.html#let-a-key-expire-with-a-ttl",
	"acquire a distributed lock":           "build/kv.html#take-a-lock-or-elect-a-leader",
	"register a service with health check": "build/discovery.html#add-a-health-check",
	"retry failed messages dead letter":    "build/messaging.html#list-and-redrive-dead-letters",
	"send a delayed message":               "build/messaging.html#delay-a-message",
	"run a job every five minutes":         "build/jobs.html#choose-when-a-job-runs",
	"python client example":                "build/python.html",
	"roll back a config change":            "build/config-centre.html#review-a-change-and-roll-it-back",
	"backup and restore":                   "run/backup.html",
	"add a node to the cluster":            "run/operations.html#add-a-node",
	"replace a dead node":                  "run/operations.html#replace-a-node",
	"lost quorum how to recover":           "run/runbooks.html#quorum-permanently-lost",
	"rotate tls certificates":              "run/tls.html#rotate-the-ca",
	"upgrade without downtime":             "run/upgrade.html",
	"which ports to open in firewall":      "run/operations.html#ports",
	"prometheus metrics endpoint":          "run/monitoring.html#scrape-the-nodes",
	"forgot admin password":                "run/runbooks-security.html#lost-root-credentials",
	"disk is full":                         "run/runbooks-resources.html#disk-full",

	"retry later":                 "build/messaging.html#retry-a-failed-message-later",
	"add a node":                  "run/operations.html#add-a-node",
	"restore":                     "run/backup.html#restore",
	"how do I back up":            "run/backup.html#take-a-backup",
	"browser certificate warning": "run/tls.html#open-the-portal-in-a-browser",
	"import from rabbitmq":        "migrate/migrate-rabbitmq.html",
}

func TestManualAnswersQuestions(t *testing.T) {
	t.Parallel()
	page := portaltest.Start(t).Open("/manual/")

	for question, answer := range answers {
		page.Fill("Search", question)
		page.WaitFor(`document.getElementById('results').dataset.query === ` + strconv.Quote(question))
		firstThree := portaltest.Eval[[]string](page, `[...document.querySelectorAll('#results a')].slice(0, 3).map((a) => a.pathname + a.hash)`)
		assert.Contains(t, firstThree, "/manual/"+answer, question)
	}
}
