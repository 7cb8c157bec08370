package backup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"nekoq/services/backup/api"
	"nekoq/services/console"
)

const clusterPage = "/portal/cluster"

// uploadRemedy is for a step that puts objects.
const uploadRemedy = "Check the store's address, credentials and free space. If it is full, raise its quota or lower backup.keep_for; " +
	"the newest complete full backup and the log after it never expire. Uploads resume automatically"

// remedies has the remedies of the steps that need another one than uploadRemedy.
var remedies = map[string]string{
	api.StepListing: "Check the store's address or mount, and that the credentials may list and read objects. " +
		"Until then, nothing is known about what can be restored, and no full backup is taken",
	api.StepReadBack: "Check that the credentials may read objects, and that neither the store nor a proxy alters them",
	api.StepPruning: "Let the credentials delete objects, and keep any object lock shorter than backup.keep_for. " +
		"Backups go on, but the store grows",
}

// urgentFailures returns the failures that are reported as backup_failed. That of the log shows as its lag, and
// that of the marker has a notice of its own.
func urgentFailures(status *api.Status) []api.Failure {
	return slices.DeleteFunc(slices.Clone(status.Failures), func(f api.Failure) bool {
		return f.Step == api.StepLog || f.Step == api.StepMarker
	})
}

// uploadNotices returns what needs attention in a node's status of the uploads.
func uploadNotices(status *api.Status, isLeader bool, now time.Time) (all []console.Notice) {
	add := func(n console.Notice) {
		n.Severity = cmp.Or(n.Severity, console.Bad)
		n.Subject = cmp.Or(n.Subject, "backup.url")
		n.Since = n.Since.UTC().Truncate(time.Second)
		n.Link = clusterPage
		all = append(all, n)
	}

	if status.Fork != "" {
		add(console.Notice{
			Code: "backup_forked", Text: "The backups have two histories: " + status.Fork,
			Remedy: "Stop the copy, or give it another backup.url. If this notice stays on the original, give that a new backup.url too. " +
				"Nothing is pruned meanwhile",
		})
	}
	for _, f := range urgentFailures(status) {
		add(console.Notice{
			Code: "backup_failed", Subject: "backup.url (" + f.Step + ")", Since: f.Since,
			Text: "On node " + status.Node + ", " + f.Message, Remedy: cmp.Or(remedies[f.Step], uploadRemedy),
		})
	}
	if lag := time.Duration(status.Lag); lag > maxLag && (isLeader || status.Error != "") {
		text := fmt.Sprintf("The continuous backup is %s behind: %s", lag.Round(time.Second), cmp.Or(status.Error, "the store is too slow"))
		add(console.Notice{Code: "backup_lagging", Since: now.Add(-lag), Text: text, Remedy: uploadRemedy})
	}
	if status.Lost != "" {
		add(lossNotice(status))
	}
	if status.Gap && status.Fork == "" {
		add(console.Notice{
			Code: "backup_gap", Text: "The cluster has a gap in its continuous backup, so its newest writes cannot be restored",
			Remedy: "Wait for the full backup that closes the gap",
		})
	}
	for _, n := range eventLogNotices(status, now) {
		add(n)
	}
	return all
}

// eventLogNotices reports event logs that are further behind than the rest of the backup, or have a gap.
func eventLogNotices(status *api.Status, now time.Time) (all []console.Notice) {
	const subject = "event logs"
	logs := status.EventLogs
	if logs == nil {
		return nil
	}

	if lag := time.Duration(logs.Lag); lag > maxLag && time.Duration(status.Lag) <= maxLag {
		all = append(all, console.Notice{
			Code: "backup_lagging", Subject: subject, Since: now.Add(-lag),
			Text: fmt.Sprintf("The backup of event log %s is %s behind: %s",
				strings.Join(logs.Behind, ", "), lag.Round(time.Second), cmp.Or(logs.Error, "its messages arrive faster than the store takes them")),
			Remedy: "Bring back the nodes of its stream, or use a faster store. Uploads resume automatically",
		})
	}
	if logs.Gap {
		all = append(all, console.Notice{
			Code: "backup_gap", Subject: subject, Text: "An event log had messages or deletions that were not uploaded, so a restore may lack them",
			Remedy: "Wait for the full backup that closes the gap. If it returns, let the log keep its messages longer",
		})
	}
	return all
}

// lossNotice is only a warning once the newest moment can be restored again.
func lossNotice(status *api.Status) console.Notice {
	n := console.Notice{
		Code: "backup_lost", Severity: console.Warn, Link: clusterPage, Text: "Uploaded backups are missing or unusable: " + status.Lost,
		Remedy: "Check that all nodes have the same store and all cluster keys, and that nothing else deletes or changes objects. " +
			"This notice ends when the objects are back, or have expired after backup.keep_for",
	}
	if status.Gap || len(status.Periods) == 0 {
		n.Severity = console.Bad
	}
	return n
}
