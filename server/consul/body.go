package consul

import (
	"bytes"
	"encoding/json"
	"strings"
	"time"

	"nekoq/internal/jsonerr"
	"nekoq/services/doors"
	"nekoq/services/errs"
)

// readBody decodes the body of a request, and rejects fields that out does not have.
func (r *request) readBody(out any) error {
	b, err := r.readAll(&doors.JSONCounter{MaxValues: maxJSONValues, MaxElements: maxJSONElements})
	if err != nil || len(b) == 0 {
		return err
	}
	if err := decode(b, out); err != nil {
		return errs.New(errs.InvalidArgument, "Request decode failed: %.1000v", err).Wrap(err)
	}
	return nil
}

func decode(b []byte, out any) error {
	var raw any
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber() // a key's flags need all 64 bits
	if err := d.Decode(&raw); err != nil {
		return err
	}
	b, err := json.Marshal(withoutUnderscores(raw))
	if err != nil {
		return err
	}

	d = json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	return jsonerr.Refine(d.Decode(out), b, out)
}

// withoutUnderscores removes underscores from the field names of decoded JSON, because clients write both
// CheckID and check_id. It leaves the keys of user-defined maps unchanged.
func withoutUnderscores(v any) any {
	switch v := v.(type) {
	case map[string]any:
		out := make(map[string]any, len(v))
		for name, field := range v {
			if !sameName(name, "Meta") && !sameName(name, "NodeMeta") && !sameName(name, "Header") && !sameName(name, "TaggedAddresses") {
				field = withoutUnderscores(field)
			}
			out[strings.ReplaceAll(name, "_", "")] = field
		}
		return out
	case []any:
		for i := range v {
			v[i] = withoutUnderscores(v[i])
		}
	}
	return v
}

func sameName(written, field string) bool {
	return strings.EqualFold(strings.ReplaceAll(written, "_", ""), field)
}

// duration is a time.Duration whose JSON form is a string such as "10s", or a number of nanoseconds.
type duration time.Duration

func (d *duration) UnmarshalJSON(b []byte) error {
	var text string
	if json.Unmarshal(b, &text) != nil {
		return json.Unmarshal(b, (*int64)(d))
	}
	if text == "" {
		return nil
	}
	v, err := time.ParseDuration(text)
	*d = duration(v)
	return err
}

// durationText is a duration that is only stored and returned. It is empty if it is zero.
type durationText string

func (t *durationText) UnmarshalJSON(b []byte) error {
	var d duration
	err := d.UnmarshalJSON(b)
	if d != 0 {
		*t = durationText(time.Duration(d).String())
	}
	return err
}
