package pki

import (
	"cmp"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"fmt"
	"math/big"
	"net/url"
	"strconv"
	"strings"
)

// Role is the type of a certificate's holder: the node, listener or user that it was issued to.
type Role string

// The roles.
const (
	Node Role = "node" // a member of the cluster
	Door Role = "door" // a listener for clients
	User Role = "user" // a person or a program
)

const scheme = "nekoq"

// Holder is the identity in a certificate. It is encoded as one URI:
//
//	nekoq://CLUSTER/node/ID/INCARNATION?joined=REVISION
//	nekoq://CLUSTER/door/ID
//	nekoq://CLUSTER/user/NAME?created=REVISION
type Holder struct {
	Cluster string
	Role    Role
	Name    string // node ID or user name
	// Incarnation distinguishes successive nodes with the same ID. It has 32 hexadecimal digits.
	Incarnation string
	// Joined is the store revision at which a node joined the cluster, or 0 for the initial members.
	Joined uint64
	// Created is the auth revision at which a user was created. It distinguishes the user from a later
	// one with the same name.
	Created uint64
}

// URI returns the holder as a URI subject alternative name.
func (h Holder) URI() *url.URL {
	path := "/" + string(h.Role) + "/" + h.Name
	escaped := "/" + string(h.Role) + "/" + url.PathEscape(h.Name)
	u := &url.URL{Scheme: scheme, Host: h.Cluster}
	if h.Role == Node {
		path, escaped = path+"/"+h.Incarnation, escaped+"/"+h.Incarnation
		if h.Joined > 0 {
			u.RawQuery = "joined=" + strconv.FormatUint(h.Joined, 10)
		}
	}
	if h.Created > 0 {
		u.RawQuery = "created=" + strconv.FormatUint(h.Created, 10)
	}
	u.Path, u.RawPath = path, escaped
	return u
}

func (h Holder) subject() pkix.Name {
	return pkix.Name{CommonName: h.Name, OrganizationalUnit: []string{string(h.Role)}}
}

func (h Holder) String() string { return h.URI().String() }

// HolderOf parses the holder from a certificate. It does not verify the signature.
func HolderOf(c *x509.Certificate) (h Holder, err error) {
	if len(c.URIs) != 1 || c.URIs[0].Scheme != scheme {
		return h, fmt.Errorf("the certificate of %q was not issued by a NekoQ cluster: it has no nekoq:// URI", c.Subject.CommonName)
	}
	u := c.URIs[0]
	errFormat := fmt.Errorf("the certificate identifies its holder in an unknown format: %s", u)

	segments := strings.Split(strings.TrimPrefix(u.EscapedPath(), "/"), "/")
	if len(segments) < 2 {
		return h, errFormat
	}
	name, err := url.PathUnescape(segments[1])
	if err != nil || name == "" || u.Host == "" {
		return h, errFormat
	}
	h = Holder{Cluster: u.Host, Role: Role(segments[0]), Name: name}

	switch {
	case h.Role == Node && len(segments) == 3:
		h.Incarnation = segments[2]
		h.Joined, err = strconv.ParseUint(cmp.Or(u.Query().Get("joined"), "0"), 10, 64)
	case (h.Role == Door || h.Role == User) && len(segments) == 2:
		h.Created, err = strconv.ParseUint(cmp.Or(u.Query().Get("created"), "0"), 10, 64)
	default:
		return Holder{}, errFormat
	}
	if err != nil {
		return Holder{}, errFormat
	}
	return h, nil
}

// serialNumber returns a 128-bit certificate serial number. Its upper half is number (see Order.Number),
// and its lower half is random.
func serialNumber(number uint64) *big.Int {
	var b [16]byte
	binary.BigEndian.PutUint64(b[:8], number&(1<<63-1))
	_, _ = rand.Read(b[8:]) // never fails
	return new(big.Int).SetBytes(b[:])
}

// NumberOf returns the Order.Number with which a node's certificate was issued.
func NumberOf(c *x509.Certificate) uint64 { return new(big.Int).Rsh(c.SerialNumber, 64).Uint64() }
