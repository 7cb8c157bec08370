package api

import (
	"cmp"
	"strconv"
	"strings"
)

// irregularPast holds the past tense of the actions for which appending -ed does not work.
var irregularPast = map[string]string{
	"run": "ran", "read": "read", "bind": "bound", "drop": "dropped",
	"rollback": "rolled back", "gray": "started a canary release of", "take": "took",
	"gray_drop": "dropped the canary release of", "gray_promote": "promoted the canary release of",
	"review_on": "switched on the review of", "review_off": "switched off the review of", "draft_deletion": "drafted the deletion of",
	"log-in": "logged in as", "decide": "decided on", "undecide": "withdrew the decision on",
	"backup": "backed up", "certify": "certified", "transfer": "transferred",
	"unbind": "unbound", "skip": "skipped", "retry": "retried", "end-sessions": "ended the sessions of",
	"maintenance on": "began the maintenance of", "maintenance off": "ended the maintenance of",
}

// PastOf returns the past tense of an action, such as "deleted" for "delete".
func PastOf(action string) string {
	if verb, irregular := irregularPast[action]; irregular {
		return verb
	}
	return strings.TrimSuffix(action, "e") + "ed"
}

// Say returns the entry as a sentence, without its time:
//
//	alice deleted key app/db over etcd from 10.0.0.7
func (l *Line) Say() string {
	var b strings.Builder
	b.WriteString(l.subject())

	verb := PastOf(l.Action)
	if l.Refused != "" {
		verb = "was not allowed to " + strings.ReplaceAll(l.Action, "_", " ")
	}
	b.WriteString(" " + verb + " " + l.Kind)
	if l.Name != "" && l.Action != "backup" { // a backup's Name is only the name of its permission
		b.WriteString(" " + l.Name)
	}
	if l.Detail != "" {
		b.WriteString(" (" + l.Detail + ")")
	}

	if l.Door != "" && l.Door != "internal" && l.Door != "peer" {
		b.WriteString(" over " + l.Door)
	}
	if l.From != "" {
		b.WriteString(" from " + l.From)
	}
	if l.Count > 1 {
		b.WriteString(", " + strconv.FormatUint(l.Count, 10) + " times")
	}
	return b.String()
}

// subject returns the actor as the subject of a sentence. For a key that was deleted with its lease, that
// is the lease's expiry or revocation.
func (l *Line) subject() string {
	for prefix, event := range map[string]string{"lease-expired:": "the expiry", "lease-revoked:": "the revocation"} {
		if id, ok := strings.CutPrefix(l.Who, prefix); ok {
			return event + " of lease " + id
		}
	}
	if l.Door == "internal" || l.Door == "peer" {
		return "NekoQ itself (" + l.Who + ")"
	}
	return cmp.Or(l.Who, "an unknown actor")
}
