package table

import (
	"testing"
	"time"

	"nekoq/hosts/api"
	"nekoq/internal/clusterversion"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
)

// Samples are only ever appended, because revisions and times follow from their positions.
func TestFormats(t *testing.T) {
	samples := hostSamples()
	revision := func() uint64 { return uint64(len(samples)) - 1 } // the upgrade makes none
	samples = append(samples, appSamples(revision())...)
	samples = append(samples, uplinkSamples(revision()+2)...)
	samples = append(samples, packageSamples()...)
	samples = append(samples, ownerSamples(revision()-4)...) // four of the samples before make none
	samples = append(samples, protocolSamples(revision()-5)...)
	samples = append(samples, shareSamples()...)
	samples = append(samples, restoreSamples()...)
	samples = append(samples, lateSamples()...)
	samples = append(samples, appliedSamples()...)
	samples = append(samples, escapeSamples()...)
	samples = append(samples, pacingSamples()...)
	formats.Check(t, registerWithEveryArea, samples)
}

// pacingSamples have the fields for attached clusters.
func pacingSamples() []formats.Command {
	spec := Spec{Selector: api.Selector{All: true, Deep: true}, Message: api.Message{Command: "disk"}, Batch: "1", BatchSize: 1, PacesClusters: true}
	return []formats.Command{
		sampleOf(KindDispatch, &Dispatch{Spec: spec, Hosts: []HostRef{{Name: "eu"}}}),
		sampleOf(KindResult, &Report{Host: "eu", Outcome: Outcome{State: api.Failed}, ExtraFailures: 2}),
	}
}

// escapeSamples raise the cluster version, after which a release can escape the values in its files.
func escapeSamples() []formats.Command {
	upgrade := state.SetClusterVersion(clusterversion.EscapedReferences)
	return []formats.Command{
		{Kind: upgrade.Kind, Payload: upgrade.Payload},
		sampleOf(KindAppApply, &ApplyApp{Area: "prod", Name: "escaped", Definition: Definition{Digest: "first", EscapedFiles: []string{"a.json"}}}),
	}
}

// appliedSamples raise the cluster version, after which an app records the definition that was last applied.
func appliedSamples() []formats.Command {
	upgrade := state.SetClusterVersion(clusterversion.AppliedDefinitions)
	return []formats.Command{
		{Kind: upgrade.Kind, Payload: upgrade.Payload},
		sampleOf(KindAppApply, &ApplyApp{Area: "prod", Name: "applied", Definition: Definition{Digest: "first", Spec: []byte("{}")}}),
	}
}

// shareSamples raise the cluster version, after which a command counts for its user.
func shareSamples() []formats.Command {
	upgrade := state.SetClusterVersion(clusterversion.LimitShares)
	return []formats.Command{
		{Kind: upgrade.Kind, Payload: upgrade.Payload},
		sampleOf(KindDispatch, &Dispatch{Spec: Spec{BatchSize: 1, Actor: "ann"}, Hosts: []HostRef{{Name: "gone", Area: "prod"}}}),
	}
}

// restoreSamples make the next release of an app jump.
func restoreSamples() []formats.Command {
	restored := state.Restored(time.Unix(1_800_000_000, 0), 1000)
	return []formats.Command{
		sampleOf(KindAppApply, &ApplyApp{Area: "prod", Name: "restored", Definition: Definition{Digest: "first"}}),
		{Kind: restored.Kind, Payload: restored.Payload},
		sampleOf(KindAppApply, &ApplyApp{Area: "prod", Name: "restored", Definition: Definition{Digest: "second"}}),
	}
}

// lateSamples replace an assumed outcome while its retry is open.
func lateSamples() []formats.Command {
	const enrolment, first = 1071, 1073 // revisions, after the jump of the restore
	hosts := []HostRef{{Name: "late1", Area: "prod", Revision: enrolment}}
	retry := Spec{BatchSize: 1, Timeout: int64(time.Minute), Origin: first, Deadline: 1_900_000_000e9, Series: "job", RepeatsSuccesses: true}
	return []formats.Command{
		sampleOf(KindInviteCreate, &Invite{ID: "late", Area: "prod", UsesLeft: 1, Expires: int64(time.Hour)}),
		sampleOf(KindEnrol, &Enrolment{Invite: "late", Name: "late1"}),
		sampleOf(KindPresence, &Presence{Host: "late1", Online: true}),
		sampleOf(KindDispatch, &Dispatch{Spec: Spec{BatchSize: 1}, Hosts: hosts}),
		sampleOf(KindExpire, &Deadline{Command: first, Host: "late1", At: (1_800_000_000 + 80) * 1e9, Running: true}),
		sampleOf(KindDispatch, &Dispatch{Spec: retry, Hosts: hosts}),
		sampleOf(KindResult, &Report{Command: first, Host: "late1", Outcome: Outcome{State: api.OK}}),
		sampleOf(KindDispatch, &Dispatch{Spec: Spec{BatchSize: 1, StartBy: 1_900_000_000e9}, Hosts: hosts}),
	}
}

func sampleOf(kind command.Kind, payload record.Fields) formats.Command {
	return formats.Command{Kind: kind, Payload: record.Encode(payload)}
}

// hostSamples raise the cluster version, and leave no host behind.
func hostSamples() []formats.Command {
	session, upgrade, status := state.OpenSession(0), state.SetClusterVersion(clusterversion.Hosts), 3
	facts := Facts{Hostname: "web1.example", OS: "linux", Arch: "amd64", Distribution: "debian 12", Kernel: "6.1", CPUs: 2, MemoryBytes: 1 << 30, Address: "192.0.2.1", AgentVersion: "1.0"}
	host := HostRef{Name: "web1", Area: "prod", Revision: 3}
	spec := Spec{
		Selector: api.Selector{Hosts: []string{"web1"}, Labels: map[string]string{"role": "web"}, Area: "prod", Deep: true},
		Message:  api.Message{Type: "type", Command: "reload", Args: []string{"nginx"}, Input: []byte("input")},
		Timeout:  int64(time.Minute), Expire: int64(time.Hour), Batch: "10%", BatchSize: 1, MaxFailed: 2, Actor: "ann", DedupeKey: "ann\x00key", Path: []string{"root"},
	}
	waiting := Spec{Selector: api.Selector{All: true}, Message: api.Message{Command: "disk"}, Expire: int64(time.Hour), BatchSize: 1}
	outcome := Outcome{State: api.Failed, Code: "code", Error: "error", ExitStatus: &status, Stdout: []byte("out"), Stderr: []byte("err"), Partial: true, Node: "n1", Children: []byte("[]")}

	return []formats.Command{
		{Kind: session.Kind, Payload: session.Payload}, // on an empty state the upgrade would not be audited
		{Kind: upgrade.Kind, Payload: upgrade.Payload},
		sampleOf(KindInviteCreate, &Invite{ID: "id", SecretHash: "secret", Area: "prod", Labels: map[string]string{"role": "web", "old": "x"}, UsesLeft: 5, Expires: int64(time.Hour)}),
		sampleOf(KindEnrol, &Enrolment{Invite: "id", SecretHash: "secret", Name: "web1", KeyHash: "key", Hardware: "hardware", Cluster: true}),
		sampleOf(KindFacts, &NewFacts{Host: host, Facts: facts}),
		sampleOf(KindHostUpdate, &Update{Host: host, Area: "prod", Labels: map[string]string{"zone": "a"}, RemoveLabels: []string{"old"}}),
		sampleOf(KindDispatch, &Dispatch{Spec: waiting, Hosts: []HostRef{host}}),
		sampleOf(KindCancel, &Cancel{ID: 6}),
		sampleOf(KindPresence, &Presence{Host: "web1", Online: true}),
		sampleOf(KindDispatch, &Dispatch{Spec: spec, Hosts: []HostRef{host}}),
		sampleOf(KindResult, &Report{Command: 9, Host: "web1", Outcome: outcome}),
		sampleOf(KindDispatch, &Dispatch{Spec: waiting, Hosts: []HostRef{host}}),
		sampleOf(KindExpire, &Deadline{Command: 11, Host: "web1", At: (1_800_000_000 + 12) * 1e9, Running: true}),
		sampleOf(KindPrune, &CommandRef{ID: 9}),
		sampleOf(KindMaintenance, &Maintenance{Host: host, On: true}),
		sampleOf(KindHostRemove, &host),
		sampleOf(KindInviteDelete, &Invite{ID: "id"}),
	}
}

// ownerSamples raise the cluster version again, in a state at this revision, and set its fields.
func ownerSamples(revision uint64) []formats.Command {
	const key = "prod/owned"
	upgrade, ann, bob := state.SetClusterVersion(clusterversion.Owners), owner.Owner{User: "ann", Created: 2}, owner.Owner{User: "bob", Created: 3}
	waiting := Spec{Message: api.Message{Command: "disk"}, Expire: int64(time.Hour), BatchSize: 1, Owner: ann}

	return []formats.Command{
		{Kind: upgrade.Kind, Payload: upgrade.Payload},
		sampleOf(KindAppApply, &ApplyApp{Area: "prod", Name: "owned", Owner: ann}),
		sampleOf(KindAppApply, &ApplyApp{Area: "prod", Name: "owned", Owner: bob}),
		sampleOf(KindAppAdvance, &Advance{Key: key, Revision: revision + 2, Action: AdvanceComplete}),
		sampleOf(KindAppStop, &AppName{Key: key}),
		sampleOf(KindAppRollBack, &RollBackApp{Key: key, Incarnation: revision + 1, Release: 1, Owner: ann}),
		sampleOf(KindInviteCreate, &Invite{ID: "owned", Area: "prod", UsesLeft: 1, Expires: int64(time.Hour)}),
		sampleOf(KindEnrol, &Enrolment{Invite: "owned", Name: "owned1"}),
		sampleOf(KindDispatch, &Dispatch{Spec: waiting, Hosts: []HostRef{{Name: "owned1", Area: "prod", Revision: revision + 7}}}),
		sampleOf(KindCancel, &Cancel{ID: revision + 8, Reason: "reason"}),
		sampleOf(KindAppRevoke, &RevokeFromRelease{Key: key, Revision: revision + 5, Release: 1, Revoked: []auth.Demand{{Action: auth.Write}}}),
	}
}

// protocolSamples set the fields of clusterversion.AgentProtocol, in a state at this revision. Each makes one revision.
func protocolSamples(revision uint64) (samples []formats.Command) {
	const key = "prod/migrated"
	add := func(kind command.Kind, payload record.Fields) uint64 {
		samples = append(samples, sampleOf(kind, payload))
		revision++
		return revision
	}
	add(KindInviteCreate, &Invite{ID: "migrated", Area: "prod", UsesLeft: 1, Expires: int64(time.Hour)})
	host := HostID{Name: "db1", Enrolment: add(KindEnrol, &Enrolment{Invite: "migrated", Name: "db1"})}
	advance := func(action AdvanceAction, hosts ...HostID) {
		add(action.Kind(), &Advance{Key: key, Revision: revision, Action: action, Hosts: hosts, Reason: "reason"})
	}

	incarnation := add(KindAppApply, &ApplyApp{Area: "prod", Name: "migrated", HookTimeout: int64(time.Minute)})
	advance(AdvanceAssignHook, host)
	hook := UpdateHook{Key: key, Incarnation: incarnation, Release: 1, Host: host, Claim: "claim"}
	add(KindAppHook, &hook)
	hook.Outcome, hook.Error, hook.Output = api.OK, "error", "output"
	add(KindAppHook, &hook)
	advance(AdvanceComplete)

	add(KindAppApply, &ApplyApp{Area: "prod", Name: "migrated", Definition: Definition{Digest: "second"}})
	advance(AdvanceComplete, host)
	advance(AdvanceBeginTrial, host)
	advance(AdvanceFailTrial, host)
	add(KindAppRollBack, &RollBackApp{Key: key, Incarnation: incarnation, Release: 1})

	add(KindPresence, &Presence{Host: host.Name, Online: true})
	id := add(KindDispatch, &Dispatch{Spec: Spec{BatchSize: 1}, Hosts: []HostRef{{Name: host.Name, Area: "prod", Revision: host.Enrolment}}})
	add(KindCancel, &Cancel{ID: id})
	return samples
}
