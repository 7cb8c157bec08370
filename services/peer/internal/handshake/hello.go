// Package handshake implements the first exchange on every node-to-node connection. Each side identifies
// itself and checks the other before any Raft message or call is sent.
//
// The dialler sends its hello, the acceptor responds with its own hello and its verdict, and the dialler
// ends with its verdict. Thus either side learns why it was rejected, at the cost of one round trip. The
// package does I/O only on the given connection, which the caller owns, and reads no byte beyond the
// handshake. Only services/peer imports it.
//
// Format (integers are big endian):
//
//	dialler   "NQP"  kind    u16 length  hello
//	acceptor  "NQA"  status  u16 length  hello, verdict
//	dialler   "NQV"  status  u16 length  verdict
package handshake

import (
	"encoding/binary"
	"strings"

	"nekoq/services/errs"
	"nekoq/services/peer/internal/table"
	"nekoq/services/pki"
	"nekoq/services/record"
)

// Protocol is the version of the handshake and of what follows it. MinProtocol
// is the oldest that is still understood.
const (
	Protocol    = 1
	MinProtocol = 1
)

// maxBody bounds one message of the handshake, in bytes.
const maxBody = 8 << 10

// Kind is the purpose of a connection.
type Kind byte

const (
	// Raft is a stream of Raft's own RPCs.
	Raft Kind = 1
	// Calls is a wire connection between members.
	Calls Kind = 2
	// Guest is a wire connection from a node that is not a member yet. It may only ask to join.
	Guest Kind = 3
	// Bulk is like Calls, but for large transfers such as a whole table, so that they do not delay calls.
	Bulk Kind = 4
)

func (k Kind) String() string {
	switch k {
	case Raft:
		return "raft"
	case Calls:
		return "calls"
	case Guest:
		return "guest"
	case Bulk:
		return "bulk"
	}
	return "unknown"
}

// Hello is a node's description of itself.
type Hello struct {
	Protocol    uint64
	ClusterID   string // "" before it is known
	NodeID      string
	Incarnation table.Incarnation
	Address     string // advertised peer address
	HTTP        string // HTTP and Native (the client port) are the addresses for clients
	Native      string
	Version     uint32 // newest cluster version that the node supports
	Software    string
	Joined      uint64 // store revision at which the node joined; 0 for initial nodes
	Formed      bool   // the node has started Raft
	Peers       string // IDs of cluster.peers, sorted, comma-separated; "" for none
	Target      string // ID of the node that the dialler expects; "" for any
	Stamps      table.Stamps

	// Key and Number are not sent, but taken from the certificate that TLS has verified, which also
	// overrides ClusterID, NodeID, Incarnation and Joined. Key is zero on a plaintext connection.
	Key    pki.Pin
	Number uint64
}

func (h Hello) append(b []byte) []byte {
	b = binary.AppendUvarint(b, h.Protocol)
	b = appendString(b, h.ClusterID)
	b = appendString(b, h.NodeID)
	b = append(b, h.Incarnation[:]...)
	b = appendString(b, h.Address)
	b = appendString(b, h.HTTP)
	b = appendString(b, h.Native)
	b = binary.AppendUvarint(b, uint64(h.Version))
	b = appendString(b, h.Software)
	b = binary.AppendUvarint(b, h.Joined)
	b = record.AppendBool(b, h.Formed)
	b = appendString(b, h.Peers)
	b = appendString(b, h.Target)
	b = binary.AppendUvarint(b, uint64(h.Stamps.Current))
	return binary.AppendUvarint(b, uint64(h.Stamps.Previous))
}

func (d *decoder) hello() (h Hello) {
	h.Protocol = d.Uint()
	h.ClusterID = d.str()
	h.NodeID = d.str()
	copy(h.Incarnation[:], d.Take(uint64(len(h.Incarnation))))
	h.Address = d.str()
	h.HTTP = d.str()
	h.Native = d.str()
	h.Version = uint32(min(d.Uint(), 1<<32-1))
	h.Software = d.str()
	h.Joined = d.Uint()
	h.Formed = d.Uint() != 0
	h.Peers = d.str()
	h.Target = d.str()
	h.Stamps.Current = table.Stamp(d.Uint())
	h.Stamps.Previous = table.Stamp(d.Uint())
	return h
}

// Reason classifies a rejection, so that the rejected side can act on it.
type Reason byte

const (
	// None means that the node is accepted.
	None Reason = iota
	// Other is a rejection that needs no special handling.
	Other
	// Removed means that this incarnation of the node was removed from the cluster.
	Removed
	// IncarnationMismatch means that the node ID is known with another incarnation or key.
	IncarnationMismatch
	// ClusterMismatch means that the nodes belong to different clusters.
	ClusterMismatch
	// TooOld means that the node's protocol or supported cluster version is too old.
	TooOld
	// NotMember means that the node is not a member of the cluster.
	NotMember
	// WrongNode means that the address leads to a node other than the expected one.
	WrongNode
	// PeersDiffer means that the nodes have different lists in cluster.peers.
	PeersDiffer
	// StaleDataDir means that the node runs on an older copy of its data directory.
	StaleDataDir
	// Busy means that the rejecting node cannot decide yet, or was itself removed. The other node should retry.
	Busy
	// BelowFloor means that the node is too old for the rejecting one, although not for their cluster. Unlike TooOld,
	// it stops no read replica, which may be serving beside other nodes of its release.
	BelowFloor
)

// Verdict is one side's decision about the other. The zero Verdict accepts.
type Verdict struct {
	Reason  Reason
	Code    errs.Code
	Message string
}

// Reject returns a rejection with the code and message of err.
func Reject(reason Reason, err *errs.Error) Verdict {
	return Verdict{Reason: reason, Code: err.Code, Message: err.Message}
}

// OK reports whether the verdict accepts.
func (v Verdict) OK() bool { return v.Reason == None }

func (v Verdict) append(b []byte) []byte {
	b = append(b, byte(v.Reason))
	b = appendString(b, string(v.Code))
	return appendString(b, v.Message)
}

func (d *decoder) verdict() (v Verdict) {
	v.Reason = Reason(d.Byte())
	v.Code = errs.Code(d.str())
	v.Message = d.str()
	return v
}

// maxString limits each string, so that one long string cannot push a message over maxBody. Longer
// strings are truncated when they are sent.
const maxString = 1200

func appendString(b []byte, s string) []byte {
	return record.AppendBytes(b, s[:min(len(s), maxString)])
}

// decoder reads handshake messages. It ignores trailing bytes, which belong to a newer protocol version.
type decoder struct{ record.Reader }

func (d *decoder) str() string {
	s := d.Bytes()
	if len(s) > maxString {
		d.Fail("a string is too long")
		return ""
	}
	// Sanitize untrusted input, because it ends up in logs.
	return strings.ToValidUTF8(string(s), "?")
}

func decodeHello(b []byte) (Hello, error) {
	d := decoder{record.NewReader(b)}
	h := d.hello()
	if d.Failed() {
		return Hello{}, errs.New(errs.ProtocolViolation,
			"the peer's handshake cannot be decoded; if it runs a version with data format 3, upgrade it (see 0.2.0 in CHANGELOG.md)")
	}
	return h, nil
}
