package pki

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"unicode"

	"nekoq/services/record"
)

// TokenPrefix begins every join token.
const TokenPrefix = "nqj1."

// HostTokenPrefix begins the enrolment token of a host. It has the form of a join token, with the
// addresses of client ports.
const HostTokenPrefix = "nqa1."

// MaxTokenAddresses is how many members a join token may name.
const MaxTokenAddresses = 3

// JoinToken has everything that a new node needs to join a cluster: member addresses, the CA's pin to
// authenticate the cluster, and a single-use secret. Its text form has about 100 characters, and is a
// prefix followed by these bytes in base64url:
//
//	count      1 byte, the number of addresses
//	addresses  each is a type byte, a host and a 2-byte port; the host is 4 bytes (type 4),
//	           16 bytes (type 6), or a length byte and a name (type 0)
//	pin        32 bytes
//	ID         8 bytes
//	secret     16 bytes
//	CRC-32     4 bytes, to detect an incompletely pasted token
type JoinToken struct {
	Addresses []string // host:port of 1 to 3 members
	Authority Pin
	ID        [8]byte
	Secret    [16]byte
}

// NewJoinToken returns a token with a random ID and secret.
func NewJoinToken(authority Pin, addresses ...string) JoinToken {
	t := JoinToken{Addresses: addresses, Authority: authority}
	_, _ = rand.Read(t.ID[:]) // it never fails
	_, _ = rand.Read(t.Secret[:])
	return t
}

// SecretHash returns the hash that the cluster stores instead of the secret.
func (t JoinToken) SecretHash() [sha256.Size]byte { return sha256.Sum256(t.Secret[:]) }

// String returns only the token's ID, to keep the secret out of logs.
func (t JoinToken) String() string { return fmt.Sprintf("join token %x", t.ID) }

// GoString is String for the %#v verb.
func (t JoinToken) GoString() string { return t.String() }

// Format returns the text that ParseJoinToken reads. It fails if the addresses cannot be encoded.
func (t JoinToken) Format() (string, error) { return t.format(TokenPrefix) }

// FormatForHost returns the text that ParseHostToken reads.
func (t JoinToken) FormatForHost() (string, error) { return t.format(HostTokenPrefix) }

func (t JoinToken) format(prefix string) (string, error) {
	if len(t.Addresses) == 0 || len(t.Addresses) > MaxTokenAddresses {
		return "", fmt.Errorf("a join token must list 1 to %d nodes, not %d", MaxTokenAddresses, len(t.Addresses))
	}

	b := []byte{byte(len(t.Addresses))}
	for _, a := range t.Addresses {
		host, text, err := net.SplitHostPort(a)
		if err != nil {
			return "", err
		}
		port, err := strconv.ParseUint(text, 10, 16)
		if err != nil || host == "" || len(host) > 253 {
			return "", fmt.Errorf("%q is not a valid node address", a)
		}

		if ip, err := netip.ParseAddr(host); err == nil && ip.Zone() == "" {
			kind := byte(4)
			if ip = ip.Unmap(); ip.Is6() {
				kind = 6
			}
			b = append(append(b, kind), ip.AsSlice()...)
		} else {
			b = append(append(b, 0, byte(len(host))), host...)
		}
		b = binary.BigEndian.AppendUint16(b, uint16(port))
	}

	b = append(b, t.Authority[:]...)
	b = append(b, t.ID[:]...)
	b = append(b, t.Secret[:]...)
	return prefix + base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))), nil
}

// ParseJoinToken parses a token. It ignores whitespace, which terminals insert when they wrap lines.
func ParseJoinToken(text string) (JoinToken, error) {
	return parseToken(text, TokenPrefix, "`nekoq cluster invite` on an existing node")
}

// ParseHostToken reads the enrolment token of a host.
func ParseHostToken(text string) (JoinToken, error) {
	return parseToken(text, HostTokenPrefix, "`nekoq host invite`")
}

func parseToken(text, prefix, source string) (t JoinToken, err error) {
	text = strings.Map(func(r rune) rune {
		if unicode.IsSpace(r) {
			return -1
		}
		return r
	}, text)
	encoded, ok := strings.CutPrefix(text, prefix)
	if !ok {
		return t, errors.New("a join token starts with " + prefix + "; create one with " + source)
	}

	b, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || len(b) < 4 || crc32.ChecksumIEEE(b[:len(b)-4]) != binary.BigEndian.Uint32(b[len(b)-4:]) {
		return t, fmt.Errorf("the join token is incomplete or damaged (%d characters); copy it again, from %s to the end", len(text), prefix)
	}
	r := record.NewReader(b[:len(b)-4])
	for range r.Byte() {
		t.Addresses = append(t.Addresses, readAddress(&r))
	}
	copy(t.Authority[:], r.Take(uint64(len(t.Authority))))
	copy(t.ID[:], r.Take(uint64(len(t.ID))))
	copy(t.Secret[:], r.Take(uint64(len(t.Secret))))
	if r.Failed() || r.Len() > 0 || len(t.Addresses) == 0 {
		return JoinToken{}, errors.New("this version does not support the format of the join token")
	}
	return t, nil
}

func readAddress(r *record.Reader) string {
	var host string
	switch kind := r.Byte(); kind {
	case 0:
		host = string(r.Take(uint64(r.Byte())))
	case 4, 6:
		ip, _ := netip.AddrFromSlice(r.Take(map[byte]uint64{4: 4, 6: 16}[kind]))
		host = ip.String()
	default:
		r.Fail("unknown kind of address")
	}
	port := int(r.Byte())<<8 | int(r.Byte())
	return net.JoinHostPort(host, strconv.Itoa(port))
}
