package api

import (
	"encoding/json"
	"strconv"

	"nekoq/services/record"
)

// Keep caches the JSON and binary encodings of r, so that serving it again only copies bytes.
// instancesJSON is the JSON encoding of r.Instances.
func (r *Instances) Keep(instancesJSON []byte) {
	b := make([]byte, 0, len(instancesJSON)+len(r.Service)+len(r.Area)+96)
	b = append(b, `{"service":`...)
	b = strconv.AppendQuote(b, r.Service) // Go and JSON quote valid names identically
	b = append(b, `,"area":`...)
	b = strconv.AppendQuote(b, r.Area)
	b = append(b, `,"index":"`...)
	b = strconv.AppendUint(b, r.Index, 10)
	b = append(b, `","instances":`...)
	b = append(b, instancesJSON...)
	if r.Protected {
		b = append(b, `,"protected":true`...)
	}
	r.cachedJSON, r.cachedBinary = append(b, '}'), record.Encode(r)
}

// KeptJSON returns the JSON cached by Keep, or nil if there is none.
func (r *Instances) KeptJSON() []byte { return r.cachedJSON }

// JSON returns r encoded as in an HTTP response. The caller must not modify the result.
func (r *Instances) JSON() []byte {
	if r.cachedJSON != nil {
		return r.cachedJSON
	}
	out, _ := json.Marshal(r) // only strings, numbers and times
	return out
}

// Event returns the ID and type of the server-sent event for r. A browser that reconnects resumes from the ID.
func (r *Instances) Event() (index uint64, kind string) { return r.Index, "" }

// Event returns the ID and type of the server-sent event for r. A browser that reconnects resumes from the ID.
func (r *ServiceList) Event() (index uint64, kind string) { return r.Index, "" }
