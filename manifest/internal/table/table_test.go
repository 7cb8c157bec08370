package table

import (
	"testing"

	"nekoq/internal/clusterversion"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
)

func TestFormats(t *testing.T) {
	session := state.OpenSession(0)
	item := Item{ID: "queues/work", Sets: map[string]string{"shop": "/srv/shop.yaml"}, Receipt: "sealed"}
	member := item
	member.Memberships = map[string]Membership{"shop": {User: "ann", Repository: "shop/billing", Lineage: 7, Dropped: true}}
	applied := Record{Set: "shop", Base: 100, Items: []Item{member, {ID: "queues/gone"}}, Applied: &Set{User: "ann", Source: "/srv/shop.yaml"}}
	formats.Check(t, Register, []formats.Command{
		{Kind: session.Kind, Payload: session.Payload},
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.Batches).Payload},
		{Kind: KindRecord, Payload: record.Encode(&Record{Set: "shop", Base: 1, Items: []Item{item}})},
		{Kind: KindRecord, Payload: record.Encode(&Record{Set: "late", Base: 1}), Refused: true},
		{Kind: KindRecord, Payload: record.Encode(&Record{Set: "shop", Base: 2, Items: []Item{{ID: item.ID}}})},
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.ManifestSets).Payload},
		{Kind: KindRecord, Payload: record.Encode(&applied)},
		{Kind: KindRecord, Payload: record.Encode(&Record{Set: "shop", Base: 100, Items: []Item{{ID: item.ID}}, Forget: true})},
	})
}
