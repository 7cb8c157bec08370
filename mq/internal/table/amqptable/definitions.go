package amqptable

import (
	"bytes"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

const (
	// DefinitionsDigests has the digest of the file that was last loaded at start, under anyNode and under anyNode, node ID.
	DefinitionsDigests state.TableID = 0x159
	anyNode                          = "\x00"

	// KindDefinitionsLoaded writes both rows.
	KindDefinitionsLoaded command.Kind = 0x5082
)

func registerDefinitions(reg *state.Registry) {
	reg.Table(DefinitionsDigests, "mq_definitions_digests")
	reg.Handle(KindDefinitionsLoaded, "mq_definitions_loaded", clusterversion.AMQPManagement, statetable.Decoded(applyDefinitionsLoaded))
	reg.Feature("definitions", KindDefinitionsLoaded)
	reg.Unaudited("the imported objects are audited", KindDefinitionsLoaded)
}

// DefinitionsLoaded is the payload of KindDefinitionsLoaded.
type DefinitionsLoaded struct {
	Node   string
	Digest []byte
}

// Fields defines the stored encoding.
func (p *DefinitionsLoaded) Fields(c *record.Codec) {
	c.String(&p.Node)
	c.Bytes(&p.Digest)
}

// IsLatest reports whether the digest is the last one of the node, and the last one of the cluster.
func (p *DefinitionsLoaded) IsLatest(r state.Reader) (ofNode, ofCluster bool) {
	own, _ := r.Get(DefinitionsDigests, []byte(anyNode+p.Node))
	last, _ := r.Get(DefinitionsDigests, []byte(anyNode))
	return bytes.Equal(own, p.Digest), bytes.Equal(last, p.Digest)
}

func applyDefinitionsLoaded(tx *state.Tx, p DefinitionsLoaded) ([]byte, error) {
	tx.Put(DefinitionsDigests, []byte(anyNode+p.Node), p.Digest)
	tx.Put(DefinitionsDigests, []byte(anyNode), p.Digest)
	return nil, nil
}
