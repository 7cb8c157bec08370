package api

import (
	"encoding/json"
	"strconv"

	"nekoq/services/record"
)

// Keep gives the answer its encoded forms: instances is its list as JSON. Whoever answers with it
// copies the bytes.
func (a *Instances) Keep(instances []byte) {
	b := make([]byte, 0, len(instances)+len(a.Service)+len(a.Area)+96)
	b = append(b, `{"service":`...)
	b = strconv.AppendQuote(b, a.Service) // names have nothing that JSON writes in another way
	b = append(b, `,"area":`...)
	b = strconv.AppendQuote(b, a.Area)
	b = append(b, `,"index":"`...)
	b = strconv.AppendUint(b, a.Index, 10)
	b = append(b, `","instances":`...)
	b = append(b, instances...)
	if a.Protected {
		b = append(b, `,"protected":true`...)
	}
	a.kept, a.keptBinary = append(b, '}'), record.Encode(a)
}

// KeptJSON is the encoded form, nil where there is none.
func (a *Instances) KeptJSON() []byte { return a.kept }

// JSON gives the answer as it is over HTTP. The bytes must not be changed.
func (a *Instances) JSON() []byte {
	if a.kept != nil {
		return a.kept
	}
	out, _ := json.Marshal(a) // of texts, numbers and times
	return out
}

// Event lets a browser that reconnects go on where it was.
func (a *Instances) Event() (index uint64, kind string) { return a.Index, "" }

// Event lets a browser that reconnects go on where it was.
func (a *ServiceList) Event() (index uint64, kind string) { return a.Index, "" }
