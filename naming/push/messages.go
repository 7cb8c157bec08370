package push

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"hash/crc32"
	"net/netip"
	"unicode/utf8"

	"nekoq/naming/api"
	"nekoq/services/errs"
)

// request is what a subscriber sends, as JSON, at least every 10 seconds:
//
//	{"service":"web","token":"…","index":"…"}
//
// Without the right token it gets one, {"token":"…"}, and asks again with it.
type request struct {
	Service string `json:"service"`
	Area    string `json:"area,omitempty"`
	Healthy bool   `json:"healthy,omitempty"` // only healthy instances
	Token   string `json:"token,omitempty"`
	// Index is that of the list that the subscriber has: it acknowledges it.
	Index uint64 `json:"index,string,omitempty"`
}

// message is what a subscriber gets. The data of all parts together is the list as REST gives it,
// and crc32 is the checksum of that (IEEE).
type message struct {
	Token   string `json:"token,omitempty"`
	Error   string `json:"error,omitempty"`
	Service string `json:"service,omitempty"`
	Index   uint64 `json:"index,string,omitempty"`
	Part    int    `json:"part,omitempty"` // from 1 on
	Parts   int    `json:"parts,omitempty"`
	CRC32   uint32 `json:"crc32,omitempty"`
	Data    string `json:"data,omitempty"`
}

func readRequest(b []byte) (m request, err error) {
	if err := json.Unmarshal(b, &m); err != nil {
		return m, errs.New(errs.InvalidArgument, `want JSON such as {"service":"web"}`)
	}
	return m, nil
}

// partBytes keeps a datagram below 1,400 bytes, which every network takes in one piece.
const partBytes = 1000

// split makes the messages of a list.
func split(list *api.Instances) (out []message) {
	whole := list.JSON()
	sum := crc32.ChecksumIEEE(whole)
	for rest := whole; len(rest) > 0; {
		// Quotes take two bytes in a text: what matters is the length after that.
		n, size := 0, 0
		for n < len(rest) && size < partBytes {
			_, width := utf8.DecodeRune(rest[n:])
			size += width
			if rest[n] == '"' || rest[n] == '\\' {
				size++
			}
			if rest[n] == '<' || rest[n] == '>' || rest[n] == '&' {
				size += 5
			}
			n += width
		}

		out = append(out, message{Service: list.Service, Index: list.Index, Part: len(out) + 1, CRC32: sum, Data: string(rest[:n])})
		rest = rest[n:]
	}

	for i := range out {
		out[i].Parts = len(out)
	}
	return out
}

// token shows that its bearer gets what is sent to an address.
func (x *Door) token(to netip.AddrPort) string {
	mac := hmac.New(sha256.New, x.key[:])
	_, _ = mac.Write([]byte(to.String()))
	return hex.EncodeToString(mac.Sum(nil)[:12])
}

func (x *Door) send(to netip.AddrPort, m message) {
	b, err := json.Marshal(m)
	if err != nil {
		return
	}
	_, _ = x.conn.WriteToUDPAddrPort(b, to) // what is lost is sent again
}
