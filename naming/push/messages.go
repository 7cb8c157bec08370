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

// request is the JSON datagram that a subscriber sends at least every 10 seconds (Config.KeptFor):
//
//	{"service":"web","token":"…","index":"…"}
//
// If the token is missing or wrong, the response is {"token":"…"}, and the subscriber retries with that token.
type request struct {
	Service string `json:"service"`
	Area    string `json:"area,omitempty"`
	Healthy bool   `json:"healthy,omitempty"` // only healthy instances
	Token   string `json:"token,omitempty"`
	// Index acknowledges the list that the subscriber has received.
	Index uint64 `json:"index,string,omitempty"`
}

// message is a datagram sent to a subscriber. The concatenated Data of all parts is the list in its REST
// format, and CRC32 is the IEEE checksum of that list.
type message struct {
	Token   string `json:"token,omitempty"`
	Error   string `json:"error,omitempty"`
	Service string `json:"service,omitempty"`
	Index   uint64 `json:"index,string,omitempty"`
	Part    int    `json:"part,omitempty"` // starts at 1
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

// partBytes keeps a datagram below 1,400 bytes, to avoid IP fragmentation.
const partBytes = 1000

// splitList splits a list into messages.
func splitList(list *api.Instances) (out []message) {
	data := list.JSON()
	sum := crc32.ChecksumIEEE(data)
	for rest := data; len(rest) > 0; {
		// Data is sent as a JSON string, so count its length after escaping.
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

// token returns the token for an address. By sending it back, a client proves that it receives datagrams
// at that address.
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
	_, _ = x.conn.WriteToUDPAddrPort(b, to) // unacknowledged lists are resent
}
