package format3

import (
	"encoding/binary"

	"nekoq/services/record"
)

func convertClusterVersion(value []byte) ([]byte, error) {
	if _, err := keepSized(4)(value); err != nil {
		return nil, err
	}
	return record.AppendUints(nil, uint64(binary.BigEndian.Uint32(value))), nil
}

// convertMember drops the version byte, and adds an empty stamp and an empty hash of the node's key.
func convertMember(value []byte) ([]byte, error) {
	row, err := cutVersion(value, 1)
	if err != nil {
		return nil, err
	}

	r := record.NewReader(row)
	r.Bytes() // ID
	if len(r.Bytes()) != 16 {
		r.Fail("its incarnation does not have 16 bytes")
	}
	for range 3 {
		r.Bytes() // addresses
	}
	r.Uint()           // supported version
	r.Bytes()          // software
	skipVarints(&r, 2) // state, revision of the join

	var noKey [32]byte
	return record.AppendBytes(record.AppendUints(row[:len(row):len(row)], 0), noKey[:]), r.Err("a cluster node")
}

// etcdMember holds the URLs at which etcd clients reach a node.
type etcdMember struct {
	ID   string   `json:"id"`
	URLs []string `json:"urls"`
}

func (m *etcdMember) Fields(c *record.Codec) {
	c.String(&m.ID)
	stringList(c, &m.URLs)
}

// announcedMember is a member that was added with `etcdctl member add`.
type announcedMember struct {
	Number   uint64   `json:"number"`
	URLs     []string `json:"urls"`
	Learner  bool     `json:"learner"`
	Revision uint64   `json:"revision"`
	Node     string   `json:"node"`
	Joined   uint64   `json:"joined"`
}

func (m *announcedMember) Fields(c *record.Codec) {
	c.Uint(&m.Number)
	stringList(c, &m.URLs)
	c.Bool(&m.Learner)
	c.Uint(&m.Revision)
	c.String(&m.Node)
	c.Uint(&m.Joined)
}
