package table

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/internal/clusterversion"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
	"nekoq/services/testkit/replay"
)

// appSamples take an app through its life, in a state at this revision. Each makes one revision.
func appSamples(revision uint64) (samples []formats.Command) {
	add := func(kind command.Kind, payload record.Fields) uint64 {
		samples = append(samples, sampleOf(kind, payload))
		revision++
		return revision
	}
	const key = "prod/shop"
	advance := func(step Advance) {
		step.Key, step.Revision = key, revision
		add(KindAppAdvance, &step)
	}
	apply := func(digest string, ifRevision uint64) uint64 {
		return add(KindAppApply, &ApplyApp{Area: "prod", Name: "shop", Hashes: map[string]string{"shop/db": digest}, IfRevision: ifRevision, Definition: Definition{
			Digest: digest, Reason: "applied", Spec: []byte("{}"), Selector: map[string]string{"role": "web"}, Packages: map[string]string{"any": "shophash"},
			Uses: []string{"orders"}, Service: true, Config: map[string]uint64{"shop/db": 7}, Values: []byte("values"), Sealed: true,
			Needs: []auth.Demand{{Action: auth.Read, Resource: auth.Resource{Service: "warehouse", Kind: "secret", Name: "prod/shop/db"}}},
		}})
	}

	add(KindInviteCreate, &Invite{ID: "apps", Area: "prod", UsesLeft: 1, Expires: int64(time.Hour)})
	host := HostID{Name: "shop1", Enrolment: add(KindEnrol, &Enrolment{Invite: "apps", Name: "shop1"})}
	add(KindPutPackage, &PutPackage{Hash: "shophash", App: key, Size: 1, MaxTotalBytes: 1 << 30})

	incarnation := apply("first", 0)
	advance(Advance{Action: AdvanceMove, Hosts: []HostID{host}})
	advance(Advance{Action: AdvancePhase, Phase: PhaseAwaitingPromotion})
	add(KindAppPromote, &AppName{Key: key})
	advance(Advance{Action: AdvanceComplete, Hosts: []HostID{host}, Pending: []string{"shop1"}})
	advance(Advance{Action: AdvanceUnhold, Hosts: []HostID{host}})

	apply("second", revision)
	advance(Advance{Action: AdvanceFail, Reason: "exit status 1"})
	advance(Advance{Action: AdvanceFail, Reason: "exit status 2"})
	add(KindAppStop, &AppName{Key: key})
	add(KindAppRestart, &AppName{Key: key})
	add(KindAppRollBack, &RollBackApp{Key: key, Incarnation: incarnation, Release: 1, Hashes: map[string]string{"shop/db": "third"}})

	add(KindAppReport, &ReportInstances{Host: host, Sequence: 5, Instances: []Instance{{
		App: key, Incarnation: incarnation, State: api.InstanceHealthy, Release: 1, PID: 2, Port: 3, Restarts: 4, Started: time.Unix(5, 0),
		Message: "message", Step: 6, StepDone: true, StepError: "step", Staged: 7, StageError: "stage",
	}}})
	add(KindAppDelete, &AppName{Key: key})
	add(KindHostRemove, &HostRef{Name: host.Name, Area: "prod", Revision: host.Enrolment})
	return samples
}

func TestRollbackToTheDefaultFailsAfterANewRelease(t *testing.T) {
	const key = "prod/shop"
	commands := []command.Command{state.SetClusterVersion(clusterversion.ConditionalRollback)}
	for _, sample := range []formats.Command{
		sampleOf(KindAppApply, &ApplyApp{Area: "prod", Name: "shop"}),
		sampleOf(KindAppAdvance, &Advance{Key: key, Revision: 1, Action: AdvanceComplete}),
		sampleOf(KindAppApply, &ApplyApp{Area: "prod", Name: "shop", Definition: Definition{Digest: "second"}}),
		sampleOf(KindAppRollBack, &RollBackApp{Key: key, Incarnation: 1, Release: 1, IfLatest: 1}),
		sampleOf(KindAppRollBack, &RollBackApp{Key: key, Incarnation: 1, Release: 1, IfLatest: 2}),
	} {
		commands = append(commands, command.Command{Kind: sample.Kind, Payload: sample.Payload, Actor: "test:ann", Time: 1e9})
	}

	results := replay.Check(t, registerWithEveryArea, commands).Results
	require.ErrorContains(t, results[4].Err, "got release 2 during the request")
	require.NoError(t, results[5].Err)
}

func TestAppsReplay(t *testing.T) {
	commands := []command.Command{state.SetClusterVersion(clusterversion.Hosts)}
	for i, sample := range appSamples(0) {
		commands = append(commands, command.Command{Kind: sample.Kind, Payload: sample.Payload, Actor: "test:ann", Time: int64(i+1) * 1e9})
	}

	outcome := replay.Check(t, registerWithEveryArea, commands)
	for i, result := range outcome.Results {
		require.NoError(t, result.Err, "command %d", i)
	}
}
