package trust

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/peer/internal/identity"
	"nekoq/services/peer/internal/table"
	"nekoq/services/pki"
	"nekoq/services/record"
	"nekoq/services/seal"
)

// maxAsk and maxAnswer bound the two messages of a join, in bytes.
const (
	maxAsk    = 8 << 10
	maxAnswer = 256 << 10
)

// Ask is what a new node says, over TLS with the cluster and without a certificate of its own.
type Ask struct {
	Invitation []byte `json:"invitation"`
	Secret     []byte `json:"secret"`
	// Request is a certificate request: the node has the key that it names.
	Request  []byte `json:"request"`
	Address  string `json:"address"`
	Version  uint32 `json:"supported_version"`
	Software string `json:"software"`
}

// Grant is what the cluster answers to a node that it takes in.
type Grant struct {
	ClusterID string  `json:"cluster_id"`
	Node      string  `json:"node"`
	Joined    uint64  `json:"joined"`
	Trust     []byte  `json:"trust"` // as it is stored
	Keys      string  `json:"keys"`  // the cluster keys, one a line
	Members   []Known `json:"members"`
}

// SignsByHand tells whether the new node needs certificates from outside before it can start.
func (g *Grant) SignsByHand() bool {
	t, err := record.Decode[table.Trust](g.Trust)
	return err == nil && SignsByHand(t)
}

// Known is a member that a new node can reach.
type Known struct {
	ID          string `json:"id"`
	Incarnation string `json:"incarnation"`
	Address     string `json:"address"`
}

// answer is a Grant or the reason for which there is none.
type answer struct {
	*Grant
	Code    errs.Code `json:"code,omitempty"`
	Message string    `json:"message,omitempty"`
}

// Member is the node that asks, as the member table will have it.
func (a *Ask) Member(node string) (m table.Member, err error) {
	key, err := pki.ReadRequest(a.Request)
	if err != nil {
		return m, errs.New(errs.ProtocolViolation, "%s", err)
	}
	m = table.Member{ID: node, Address: a.Address, Version: a.Version, Software: a.Software}
	if m.Key, err = pki.PinOfKey(key); err == nil {
		m.Incarnation = incarnationOf(m.Key)
	}
	return m, err
}

// incarnationOf is the life of a node that begins with a key. A node that asks again, because it lost
// the answer, is the same one.
func incarnationOf(key pki.Pin) (i table.Incarnation) {
	copy(i[:], key[:])
	return i
}

// Serve answers one node that joins. admit judges it. The deadline of c counts.
func Serve(c net.Conn, admit func(*Ask) (*Grant, error)) error {
	var ask Ask
	if err := receive(c, maxAsk, &ask); err != nil {
		return err
	}
	grant, err := admit(&ask)
	out := answer{Grant: grant}
	if err != nil {
		e := errs.From(err)
		out = answer{Code: e.Code, Message: e.Message}
	}
	return errors.Join(err, send(c, out))
}

func send(c net.Conn, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	_, err = c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(text))), text...))
	return err
}

func receive(c net.Conn, most uint32, v any) error {
	var head [4]byte
	if _, err := io.ReadFull(c, head[:]); err != nil {
		return err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n > most {
		return errs.New(errs.TooLarge, "a message of %d bytes exceeds the limit of %d", n, most)
	}
	text := make([]byte, n)
	if _, err := io.ReadFull(c, text); err != nil {
		return err
	}
	return json.Unmarshal(text, v)
}

// Joiner brings a new node into a cluster: Join asks for it, and Keep writes what it was given into
// the data folder. Whoever lost the answer asks again with the same folder.
type Joiner struct {
	DataDir string
	Token   pki.JoinToken
	// Host and Port are where the others are to reach this node. Without Host it is the address
	// from which it reached the member.
	Host, Port string
	Software   string
	Now        func() time.Time
	// Waits is told why it has to ask again, each reason once.
	Waits func(why string)
	// Dial replaces TCP, for tests.
	Dial func(ctx context.Context, address string) (net.Conn, error)
}

// askAgain is the pause after no member could answer.
const askAgain = 200 * time.Millisecond

// Join asks the members that the token names, one after the other, until one answers or ctx ends. It
// gives what the cluster said, and the host at which this node is reached.
func (j *Joiner) Join(ctx context.Context) (*Grant, string, error) {
	if err := checkUnused(j.DataDir); err != nil {
		return nil, "", err
	}
	if _, err := os.Stat(filepath.Join(j.DataDir, "state.db")); err == nil {
		return nil, "", errs.New(errs.Conflict, "%s contains LocalSwitch data, but a joining node gets its data from the cluster; choose another directory with --data-dir", j.DataDir)
	}

	for told := ""; ; {
		var tried []string
		for _, address := range j.Token.Addresses {
			grant, host, err := j.joinAt(ctx, address)
			if err == nil {
				return grant, host, nil
			}
			e := errs.From(err)
			if !e.Retryable() && e.Code != errs.OutcomeUnknown {
				return nil, "", errs.New(e.Code, "the cluster at %s rejected this node: %s", address, e.Message).Wrap(err)
			}
			tried = append(tried, address+": "+e.Message)
		}

		why := strings.Join(tried, "; ")
		if why != told && ctx.Err() == nil && j.Waits != nil {
			j.Waits(why)
			told = why
		}
		if !sleep.For(ctx, askAgain) {
			return nil, "", errs.New(errs.Unavailable, "no node of the cluster could admit this node: %s. Retry with the same token", cmp.Or(told, why))
		}
	}
}

func (j *Joiner) dial(ctx context.Context, address string) (net.Conn, error) {
	if j.Dial != nil {
		return j.Dial(ctx, address)
	}
	var d net.Dialer
	return d.DialContext(ctx, "tcp", address)
}

func (j *Joiner) joinAt(ctx context.Context, address string) (*Grant, string, error) {
	unreachable := func(err error) error {
		return errs.New(errs.Unavailable, "it cannot be reached (%v)", err).Wrap(err)
	}
	c, err := j.dial(ctx, address)
	if err != nil {
		return nil, "", unreachable(err)
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })()

	host := j.Host
	if host == "" {
		host, _, _ = net.SplitHostPort(c.LocalAddr().String())
	}
	ask, err := j.ask(net.JoinHostPort(host, j.Port))
	if err != nil {
		return nil, "", err
	}

	// Nothing is said before the other side has shown that it is the cluster of the token.
	t := tls.Client(c, &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{joinProtocol}, ServerName: pki.NodeName(""),
		InsecureSkipVerify: true, VerifyConnection: j.checkMember,
	})
	if err := t.HandshakeContext(ctx); err != nil {
		if _, ours := errors.AsType[*errs.Error](err); ours {
			return nil, "", err
		}
		return nil, "", unreachable(err)
	}
	if err := send(t, ask); err != nil {
		return nil, "", unreachable(err)
	}
	var got answer
	if err := receive(t, maxAnswer, &got); err != nil {
		return nil, "", unreachable(err)
	}
	if got.Grant == nil {
		return nil, "", errs.New(got.Code, "%s", got.Message)
	}
	return got.Grant, host, nil
}

func (j *Joiner) ask(address string) (*Ask, error) {
	key, err := loadKey(filepath.Join(j.DataDir, Folder), keyFile)
	if err != nil {
		return nil, err
	}
	request, err := pki.NewRequest(key)
	return &Ask{
		Invitation: j.Token.ID[:], Secret: j.Token.Secret[:], Request: request, Address: address, Software: j.Software,
	}, err
}

// checkMember knows the cluster by the pin of its authority's key.
func (j *Joiner) checkMember(cs tls.ConnectionState) error {
	c, shown := cs.PeerCertificates[0], pki.Bundle(cs.PeerCertificates[1:])
	who, err := pki.HolderOf(c)
	at := slices.IndexFunc(shown, func(a *x509.Certificate) bool {
		return j.Token.Authority == pki.PinOf(a) || j.Token.Authority == bindPin(pki.PinOf(a), who.Cluster)
	})
	if at < 0 {
		return errs.New(errs.IdentityRefused, "the remote end is not the cluster that issued the token: its CA or ID differs")
	}

	if err == nil {
		_, err = shown[at:at+1].CheckNode(who.Cluster, c)
	}
	if err != nil {
		return errs.New(errs.IdentityRefused, "the remote end is not a node of the cluster: %v", err)
	}
	return dateError(c, j.Now())
}

// Keep writes what the cluster gave into the data folder. The node starts then.
func (j *Joiner) Keep(g *Grant) error {
	t, err := record.Decode[table.Trust](g.Trust)
	if err != nil {
		return err
	}
	keys, err := seal.Parse(g.Keys)
	if err != nil {
		return errs.New(errs.ProtocolViolation, "the cluster keys received from the other node cannot be read: %v", err)
	}
	folder := filepath.Join(j.DataDir, Folder)
	key, err := loadKey(folder, keyFile)
	if err != nil {
		return err
	}
	pin, err := pki.PinOfKey(&key.PublicKey)
	if err != nil {
		return err
	}
	if err := keys.Save(filepath.Join(folder, seal.FileName)); err != nil {
		return errs.File(filepath.Join(folder, seal.FileName), err, "")
	}

	h := &holding{kept: kept{ClusterID: g.ClusterID, Trust: g.Trust}}
	for _, a := range t.Authorities {
		c, err := x509.ParseCertificate(a.Certificate)
		if err != nil {
			return err
		}
		h.bundle = append(h.bundle, c)
	}
	if err := save(folder, h); err != nil {
		return err
	}

	// The last file makes this the folder of a node.
	i := identity.Identity{
		NodeID: g.Node, Incarnation: incarnationOf(pin).String(), ClusterID: g.ClusterID, Phase: identity.Joining, Joined: g.Joined, Peers: map[string]string{},
	}
	for _, m := range g.Members {
		if inc, err := table.ParseIncarnation(m.Incarnation); err == nil && !inc.IsZero() && m.ID != g.Node {
			i.Peers[m.ID] = m.Incarnation
		}
	}
	if err := identity.Create(j.DataDir, i); err != nil {
		return errs.File(filepath.Join(j.DataDir, identity.FileName), err, "")
	}
	return nil
}

// checkUnused refuses a folder that is a node's already.
func checkUnused(dir string) error {
	for _, name := range []string{identity.FileName, "raft"} {
		if holdsData(filepath.Join(dir, name)) {
			return errs.New(errs.Conflict, "data directory %s already belongs to a node (it contains %s); start it with `nekoq serve`, or choose another directory with --data-dir", dir, name)
		}
	}
	return nil
}

// holdsData tells whether there is more at a path than an empty folder, such as a new disk for the log.
func holdsData(path string) bool {
	entries, err := os.ReadDir(path)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	return len(entries) > 1 || len(entries) == 1 && entries[0].Name() != "lost+found"
}
