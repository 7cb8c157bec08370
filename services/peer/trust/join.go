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

// Size limits of the two messages of a join.
const (
	maxRequestBytes  = 8 << 10
	maxResponseBytes = 256 << 10
)

// Ask is the join request of a new node. It is sent over TLS without a client certificate.
type Ask struct {
	Invitation []byte `json:"invitation"`
	Secret     []byte `json:"secret"`
	// Request is a certificate request, which proves that the node holds its key.
	Request  []byte `json:"request"`
	Address  string `json:"address"`
	Version  uint32 `json:"supported_version"`
	Software string `json:"software"`
}

// Grant is the response to a successful join request.
type Grant struct {
	ClusterID string  `json:"cluster_id"`
	Node      string  `json:"node"`
	Joined    uint64  `json:"joined"`
	Trust     []byte  `json:"trust"` // the encoded table.Trust
	Keys      string  `json:"keys"`  // the cluster keys, one per line
	Members   []Known `json:"members"`
	Replica   bool    `json:"replica,omitempty"`
	// Settings are KEY=VALUE pairs that the new node takes over from the leader.
	Settings []string `json:"settings,omitempty"`
}

// SignsByHand reports whether the new node needs manually signed certificates before it can start.
func (g *Grant) SignsByHand() bool {
	t, err := record.Decode[table.Trust](g.Trust)
	return err == nil && SignsByHand(t)
}

// Known describes an existing member to a new node.
type Known struct {
	ID          string `json:"id"`
	Incarnation string `json:"incarnation"`
	Address     string `json:"address"`
}

// joinResponse holds a Grant or an error.
type joinResponse struct {
	*Grant
	Code    errs.Code `json:"code,omitempty"`
	Message string    `json:"message,omitempty"`
}

// Member returns the member table's row for the requesting node.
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

// incarnationOf derives a joining node's incarnation from its key, so that it stays the same when the
// node retries after a lost response.
func incarnationOf(key pki.Pin) (i table.Incarnation) {
	copy(i[:], key[:])
	return i
}

// Serve reads one join request, passes it to admit and writes the response, all within c's deadline.
func Serve(c net.Conn, admit func(*Ask) (*Grant, error)) error {
	var req Ask
	if err := receive(c, maxRequestBytes, &req); err != nil {
		return err
	}
	grant, err := admit(&req)
	resp := joinResponse{Grant: grant}
	if err != nil {
		e := errs.From(err)
		resp = joinResponse{Code: e.Code, Message: e.Message}
	}
	return errors.Join(err, send(c, resp))
}

// send writes v as JSON with a 4-byte length prefix.
func send(c net.Conn, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	_, err = c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(text))), text...))
	return err
}

func receive(c net.Conn, maxBytes uint32, v any) error {
	var head [4]byte
	if _, err := io.ReadFull(c, head[:]); err != nil {
		return err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n > maxBytes {
		return errs.New(errs.TooLarge, "a message of %d bytes exceeds the limit of %d", n, maxBytes)
	}
	text := make([]byte, n)
	if _, err := io.ReadFull(c, text); err != nil {
		return err
	}
	return json.Unmarshal(text, v)
}

// Joiner adds a new node to a cluster: Join requests admission, and Keep writes the result to the data
// directory. After a lost response, retry with the same directory.
type Joiner struct {
	DataDir string
	Token   pki.JoinToken
	// Host and Port are the address to advertise to other nodes. Host defaults to the local address of
	// the connection to the member.
	Host, Port string
	Software   string
	Now        func() time.Time
	// Waits, if set, is called with the reason for retrying whenever that reason changes.
	Waits func(reason string)
	// Dial replaces TCP, for tests.
	Dial func(ctx context.Context, address string) (net.Conn, error)
}

// joinRetryDelay is the delay after all members have failed.
const joinRetryDelay = 200 * time.Millisecond

// Join tries the members in the token in turn, until one admits or rejects the node or ctx ends. It
// returns the grant and this node's advertised host.
func (j *Joiner) Join(ctx context.Context) (*Grant, string, error) {
	if err := checkUnused(j.DataDir); err != nil {
		return nil, "", err
	}
	if _, err := os.Stat(filepath.Join(j.DataDir, "state.db")); err == nil {
		return nil, "", errs.New(errs.Conflict,
			"%s contains LocalSwitch data, but a joining node gets its data from the cluster; choose another directory with --data-dir", j.DataDir)
	}

	for reported := ""; ; {
		var failures []string
		for _, address := range j.Token.Addresses {
			grant, host, err := j.joinAt(ctx, address)
			if err == nil {
				return grant, host, nil
			}
			e := errs.From(err)
			if !e.Retryable() && e.Code != errs.OutcomeUnknown {
				return nil, "", errs.New(e.Code, "the cluster at %s rejected this node: %s", address, e.Message).Wrap(err)
			}
			failures = append(failures, address+": "+e.Message)
		}

		reason := strings.Join(failures, "; ")
		if reason != reported && ctx.Err() == nil && j.Waits != nil {
			j.Waits(reason)
			reported = reason
		}
		if !sleep.For(ctx, joinRetryDelay) {
			return nil, "", errs.New(errs.Unavailable, "no node of the cluster could admit this node: %s. Retry with the same token",
				cmp.Or(reported, reason))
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
	req, err := j.newRequest(net.JoinHostPort(host, j.Port))
	if err != nil {
		return nil, "", err
	}

	// Send nothing until the server has proved that it belongs to the token's cluster.
	tlsConn := tls.Client(c, &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{joinProtocol}, ServerName: pki.NodeName(""),
		InsecureSkipVerify: true, VerifyConnection: j.verifyMember,
	})
	if err := tlsConn.HandshakeContext(ctx); err != nil {
		if _, ok := errors.AsType[*errs.Error](err); ok {
			return nil, "", err
		}
		return nil, "", unreachable(err)
	}
	if err := send(tlsConn, req); err != nil {
		return nil, "", unreachable(err)
	}
	var resp joinResponse
	if err := receive(tlsConn, maxResponseBytes, &resp); err != nil {
		return nil, "", unreachable(err)
	}
	if resp.Grant == nil {
		return nil, "", errs.New(resp.Code, "%s", resp.Message)
	}
	return resp.Grant, host, nil
}

func (j *Joiner) newRequest(address string) (*Ask, error) {
	key, err := loadOrCreateKey(filepath.Join(j.DataDir, Folder), keyFile)
	if err != nil {
		return nil, err
	}
	request, err := pki.NewRequest(key)
	return &Ask{
		Invitation: j.Token.ID[:], Secret: j.Token.Secret[:], Request: request, Address: address, Software: j.Software,
	}, err
}

// verifyMember checks that the server has a valid node certificate from the CA that the token pins.
func (j *Joiner) verifyMember(cs tls.ConnectionState) error {
	c, presentedCAs := cs.PeerCertificates[0], pki.Bundle(cs.PeerCertificates[1:])
	holder, err := pki.HolderOf(c)
	i := slices.IndexFunc(presentedCAs, func(a *x509.Certificate) bool {
		return j.Token.Authority == pki.PinOf(a) || j.Token.Authority == bindPin(pki.PinOf(a), holder.Cluster)
	})
	if i < 0 {
		return errs.New(errs.IdentityRefused, "the remote end is not the cluster that issued the token: its CA or ID differs")
	}

	if err == nil {
		_, err = presentedCAs[i:i+1].CheckNode(holder.Cluster, c)
	}
	if err != nil {
		return errs.New(errs.IdentityRefused, "the remote end is not a node of the cluster: %v", err)
	}
	return checkValidity(c, j.Now())
}

// Keep writes a grant to the data directory. The node can then be started.
func (j *Joiner) Keep(g *Grant) error {
	t, err := record.Decode[table.Trust](g.Trust)
	if err != nil {
		return err
	}
	keys, err := seal.Parse(g.Keys)
	if err != nil {
		return errs.New(errs.ProtocolViolation, "the cluster keys received from the other node cannot be read: %v", err)
	}
	dir := filepath.Join(j.DataDir, Folder)
	key, err := loadOrCreateKey(dir, keyFile)
	if err != nil {
		return err
	}
	pin, err := pki.PinOfKey(&key.PublicKey)
	if err != nil {
		return err
	}
	if err := keys.Save(filepath.Join(dir, seal.FileName)); err != nil {
		return errs.DataFile(filepath.Join(dir, seal.FileName), err, "")
	}

	snap := &snapshot{storedTrust: storedTrust{ClusterID: g.ClusterID, Trust: g.Trust}}
	for _, a := range t.Authorities {
		c, err := x509.ParseCertificate(a.Certificate)
		if err != nil {
			return err
		}
		snap.bundle = append(snap.bundle, c)
	}
	if err := saveTrust(dir, snap); err != nil {
		return err
	}

	// Write the identity last, since it marks the directory as a node's.
	i := identity.Identity{
		NodeID: g.Node, Incarnation: incarnationOf(pin).String(), ClusterID: g.ClusterID,
		Phase: identity.Joining, Joined: g.Joined, JoinedAsReplica: g.Replica, Peers: map[string]string{},
	}
	for _, m := range g.Members {
		if inc, err := table.ParseIncarnation(m.Incarnation); err == nil && !inc.IsZero() && m.ID != g.Node {
			i.Peers[m.ID] = m.Incarnation
		}
	}
	return identity.Create(j.DataDir, i)
}

// checkUnused returns an error if dir already belongs to a node.
func checkUnused(dir string) error {
	for _, name := range []string{identity.FileName, "raft"} {
		if isFileOrNonEmptyDir(filepath.Join(dir, name)) {
			return errs.New(errs.Conflict,
				"data directory %s already belongs to a node (it contains %s); start it with `nekoq serve`, or choose another directory with --data-dir", dir, name)
		}
	}
	return nil
}

// isFileOrNonEmptyDir reports whether path exists and is not an empty directory, such as the mount point of a new
// disk for the log.
func isFileOrNonEmptyDir(path string) bool {
	entries, err := os.ReadDir(path)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	return len(entries) > 1 || (len(entries) == 1 && entries[0].Name() != "lost+found")
}
