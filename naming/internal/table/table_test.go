package table

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
	"nekoq/services/testkit/replay"
)

func check(name string) *Check {
	return &Check{
		Name: name, Type: "http", Target: "http://a/", Method: "POST", Body: "b", Initial: "passing", Headers: map[string][]string{"A": {"1", "2"}},
		SkipVerify: true, Interval: 1, Timeout: 2, RemoveAfter: 3, Passes: 4, Failures: 5,
	}
}

func TestFormats(t *testing.T) {
	weight, yes, priority := 0.5, true, int64(-2)
	db := Instance{
		Service: "DB", ID: "one", Addresses: []string{"10.0.0.1"}, Tags: []string{"main"}, Port: 5432, Ports: []Port{{"admin", 80}}, Weight: 2,
		Version: "1.2", Zone: "a", Data: "x", Metadata: map[string]string{"k": "v"}, Disabled: true, Checks: []Check{*check("alive")},
	}
	name := Name{"default", "db", "one"}
	formats.Check(t, Register, []formats.Command{
		{Kind: KindSetService, Payload: record.Encode(&SetService{Area: "default", Service: "DB", Spec: Spec{Protect: 0.5, Balance: "hash", Owner: "o", Description: "d", Check: check("c")}})},
		{Kind: KindSetEdit, Payload: record.Encode(&SetEdit{Name: name, OverrideSpec: OverrideSpec{
			Weight: &weight, Offline: &yes, Drain: &yes, Priority: &priority, Metadata: map[string]string{"a": ""}, Reason: "r",
		}})},
		{Kind: KindNoteEdits, Payload: record.Encode(&SweepEdits{Lost: []Name{name}, Found: []Name{{"a", "b", "c"}}, Drop: []Name{{"d", "e", "f"}}})},
		{Kind: KindRegister, Payload: record.Encode(&RegisterAll{Instances: []RegisterOne{{"default", db}}})},
		{Kind: KindDeregister, Payload: record.Encode(&name)},
		{Kind: KindDeleteEdit, Payload: record.Encode(&name)},
		{Kind: KindDeleteService, Payload: record.Encode(&Name{Area: "default", Service: "db"})},
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(3).Payload},
		{Kind: KindChangeGroup, Payload: record.Encode(&ChangeGroup{Head: name, Deregister: []Name{{"a", "b", "c"}}, Register: []RegisterOne{{"default", db}}})},
		{Kind: KindRegister, Payload: record.Encode(&RegisterAll{Instances: []RegisterOne{{"other", db}}, NewCheckType: "static"})},
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.InstanceClients).Payload},
		{Kind: KindRegister, Payload: record.Encode(&RegisterAll{Instances: []RegisterOne{{"other", db}}, Client: "new"})},
		{Kind: KindDeregister, Payload: record.Encode(&Deregister{Name: Name{"other", "db", "one"}, Client: "old"})},
		{Kind: KindDeregister, Payload: record.Encode(&Deregister{Name: Name{"other", "db", "one"}, Client: "new"})},
		{Kind: KindRegister, Payload: record.Encode(&RegisterAll{Instances: []RegisterOne{{"other", db}}, Client: "new", IfClient: "new"})},
	})
}

// The same log gives the same state, however it is replayed.
func TestReplay(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	log := []command.Command{state.SetClusterVersion(3)}
	for i := range 300 {
		name := Name{fmt.Sprint("area", r.IntN(2)), fmt.Sprint("Service", r.IntN(3)), fmt.Sprint(r.IntN(4))}
		c := command.Command{Time: int64(i + 1), Actor: "test:ann"}
		switch r.IntN(9) {
		case 0:
			c.Kind, c.Payload = KindSetService, record.Encode(&SetService{Area: name.Area, Service: name.Service, Spec: Spec{Owner: fmt.Sprint(i)}})
		case 1:
			c.Kind, c.Payload = KindDeleteService, record.Encode(&Name{Area: name.Area, Service: name.Service})
		case 2, 3:
			c.Kind, c.Payload = KindSetEdit, record.Encode(&SetEdit{Name: name, OverrideSpec: OverrideSpec{Reason: fmt.Sprint(i)}})
		case 4:
			c.Kind, c.Payload = KindDeleteEdit, record.Encode(&name)
		case 5:
			c.Kind, c.Payload = KindNoteEdits, record.Encode(&SweepEdits{Lost: []Name{name}, Drop: []Name{{name.Area, name.Service, "0"}}})
		case 6:
			c.Kind, c.Payload = KindRegister, record.Encode(&RegisterAll{Instances: []RegisterOne{{name.Area, Instance{Service: name.Service, ID: name.ID, Port: uint64(r.IntN(2))}}}})
		case 7:
			c.Kind, c.Payload = KindDeregister, record.Encode(&name)
		case 8:
			c.Kind, c.Payload = KindChangeGroup, record.Encode(&ChangeGroup{
				Head: name, Deregister: []Name{{name.Area, name.Service, "0"}}, Register: []RegisterOne{{name.Area, Instance{Service: name.Service, ID: name.ID}}},
			})
		}
		log = append(log, c)
	}
	replay.Check(t, Register, log)
}
