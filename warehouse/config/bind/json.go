package bind

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"nekoq/warehouse/config/format"
)

var (
	jsonNumber = regexp.MustCompile(`^-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?$`)
	// ambiguousNumber matches what some dialect of YAML or JSON reads as a number, such as 010, +1, .5, 1_000 or 0x1f.
	ambiguousNumber = regexp.MustCompile(`^[-+]?((\d[\d_]*(\.[\d_]*)?|\.\d[\d_]*)([eE][-+]?\d+)?|0x[\da-fA-F_]+|0o[0-7_]+|0b[01_]+|\.(inf|Inf|INF|nan|NaN|NAN)|NaN|Infinity)$`)
)

// decodeRawJSON decodes a field that holds any JSON value. Numbers keep their digits, and keys their order.
func (d *decoder) decodeRawJSON(dst *json.RawMessage, n *format.Node, loc location) error {
	if n.Kind == format.Null && n.Text == "" {
		return d.fail(loc, "empty; give it a value")
	}

	var b bytes.Buffer
	if err := d.writeJSON(&b, n, loc); err != nil {
		return err
	}
	if limit, err := strconv.Atoi(loc.tag.Get("maxBytes")); err == nil && b.Len() > limit {
		return d.fail(loc, "%d bytes of JSON are over the limit of %d; shorten it", b.Len(), limit)
	}
	*dst = b.Bytes()
	return nil
}

func (d *decoder) writeJSON(b *bytes.Buffer, n *format.Node, loc location) error {
	switch n.Kind {
	case format.Null:
		b.WriteString("null")
	case format.Scalar:
		return d.writeScalar(b, n, loc)
	case format.List:
		b.WriteByte('[')
		for i, item := range n.Items {
			if i > 0 {
				b.WriteByte(',')
			}
			if err := d.writeJSON(b, item, loc.extend(fmt.Sprintf("[%d]", i), item.Line)); err != nil {
				return err
			}
		}
		b.WriteByte(']')
	case format.Map:
		b.WriteByte('{')
		for i, f := range n.Fields {
			if i > 0 {
				b.WriteByte(',')
			}
			writeString(b, f.Name)
			b.WriteByte(':')
			if err := d.writeJSON(b, f.Value, loc.child(f.Name, f.Line)); err != nil {
				return err
			}
		}
		b.WriteByte('}')
	}
	return nil
}

// writeScalar follows YAML 1.2, in which "no" and dates are strings. It rejects the numbers on which
// versions of YAML disagree or that JSON lacks.
func (d *decoder) writeScalar(b *bytes.Buffer, n *format.Node, loc location) error {
	switch {
	case n.Quoted:
		writeString(b, n.Text)
	case strings.EqualFold(n.Text, "true") || strings.EqualFold(n.Text, "false"):
		b.WriteString(strings.ToLower(n.Text))
	case jsonNumber.MatchString(n.Text):
		b.WriteString(n.Text)
	case ambiguousNumber.MatchString(n.Text):
		return d.fail(loc, "%.60s is ambiguous; quote it for a string, or write the number as in JSON, such as 10, -3 or 0.5", n.Text)
	default:
		writeString(b, n.Text)
	}
	return nil
}

func writeString(b *bytes.Buffer, text string) {
	enc := json.NewEncoder(b)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(text)    // a string always encodes
	b.Truncate(b.Len() - 1) // the encoder's line feed
}
