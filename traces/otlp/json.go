package otlp

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"math"
	"math/big"
	"strconv"
	"strings"

	logspb "go.opentelemetry.io/proto/otlp/logs/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"nekoq/internal/textfile"
)

// transcode converts OTLP/JSON to protobuf, so that both encodings have one decoder and the same limits.
//
// The libraries reject requests that SDKs send. pdata does not accept null, exponents in integers or URL-safe base64.
// protojson does not accept hexadecimal IDs, or the half of a surrogate pair that JavaScript leaves when it cuts a string.
func transcode(signal Signal, body []byte) ([]byte, error) {
	root := new(tracepb.TracesData).ProtoReflect().Descriptor() // it has the fields of an export request
	if signal == Logs {
		root = new(logspb.LogsData).ProtoReflect().Descriptor()
	}

	// The decoder limits the nesting to 10,000 levels.
	body = textfile.TrimMark(body)
	t := transcoder{in: jsontext.NewDecoder(bytes.NewBuffer(body), jsontext.AllowInvalidUTF8(true), jsontext.AllowDuplicateNames(true))}
	if err := t.message(root); err != nil {
		return nil, malformed(err.Error())
	}
	if _, err := t.in.ReadToken(); !errors.Is(err, io.EOF) {
		return nil, malformed("text follows the JSON object")
	}
	return t.out, nil
}

type transcoder struct {
	in  *jsontext.Decoder
	out []byte
}

// unexpected describes the token that was read last.
func (t *transcoder) unexpected(token jsontext.Token, want string) error {
	return fmt.Errorf("got %.40q, want %s, at %q", token.String(), want, t.in.StackPointer())
}

// each reads an object or an array, and calls read for each member or element. It treats null as empty.
func (t *transcoder) each(begin, end jsontext.Kind, want string, read func() error) error {
	token, err := t.in.ReadToken()
	if err != nil || token.Kind() == 'n' {
		return err
	}
	if token.Kind() != begin {
		return t.unexpected(token, want)
	}

	for t.in.PeekKind() != end {
		if err := read(); err != nil {
			return err
		}
	}
	_, err = t.in.ReadToken()
	return err
}

func (t *transcoder) message(m protoreflect.MessageDescriptor) error {
	return t.each('{', '}', "an object", func() error {
		name, err := t.in.ReadToken()
		if err != nil {
			return err
		}
		field := m.Fields().ByJSONName(name.String())
		if field == nil {
			field = m.Fields().ByTextName(name.String())
		}

		switch {
		case field == nil || t.in.PeekKind() == 'n':
			return t.in.SkipValue()
		case field.IsList():
			return t.each('[', ']', "an array", func() error { return t.value(field) })
		}
		return t.value(field)
	})
}

func (t *transcoder) value(field protoreflect.FieldDescriptor) error {
	if field.Kind() != protoreflect.MessageKind {
		token, err := t.in.ReadToken()
		if err != nil {
			return err
		}
		return t.scalar(field, token)
	}

	t.out = beginMessage(t.out, field.Number())
	start := len(t.out)
	err := t.message(field.Message())
	endMessage(t.out, start)
	return err
}

func (t *transcoder) tag(field protoreflect.FieldDescriptor, kind protowire.Type) []byte {
	return protowire.AppendTag(t.out, field.Number(), kind)
}

func (t *transcoder) scalar(field protoreflect.FieldDescriptor, token jsontext.Token) error {
	text, quoted := token.String(), token.Kind() == '"'
	switch field.Kind() {
	case protoreflect.StringKind:
		if !quoted {
			return t.unexpected(token, "a string")
		}
		t.out = protowire.AppendString(t.tag(field, protowire.BytesType), text)

	case protoreflect.BytesKind:
		decode, want := decodeBase64, "a string in base64"
		if strings.HasSuffix(string(field.Name()), "_id") {
			decode, want = decodeID, "a string of hexadecimal digits"
		}
		b, err := decode(text)
		if err != nil || !quoted {
			return t.unexpected(token, want)
		}
		t.out = protowire.AppendBytes(t.tag(field, protowire.BytesType), b)

	case protoreflect.BoolKind:
		if token.Kind() != 't' && token.Kind() != 'f' {
			return t.unexpected(token, "true or false")
		}
		t.out = protowire.AppendVarint(t.tag(field, protowire.VarintType), protowire.EncodeBool(token.Bool()))

	case protoreflect.DoubleKind:
		f, err := strconv.ParseFloat(text, 64) // also NaN, Infinity and -Infinity
		if err != nil {
			return t.unexpected(token, "a number of type double")
		}
		t.out = protowire.AppendFixed64(t.tag(field, protowire.Fixed64Type), math.Float64bits(f))

	default:
		if !t.integer(field, text, quoted) {
			return t.unexpected(token, "an integer of type "+field.Kind().String())
		}
	}
	return nil
}

// integer writes an integer or an enum, and reports whether the text is one.
func (t *transcoder) integer(field protoreflect.FieldDescriptor, text string, quoted bool) bool {
	n, err := parseInteger(field.Kind(), text)
	if err != nil {
		n, err = parseInteger(field.Kind(), plainDigits(text))
	}

	switch {
	case err == nil && field.Kind() == protoreflect.Fixed64Kind:
		t.out = protowire.AppendFixed64(t.tag(field, protowire.Fixed64Type), n)
	case err == nil && field.Kind() == protoreflect.Fixed32Kind:
		t.out = protowire.AppendFixed32(t.tag(field, protowire.Fixed32Type), uint32(n))
	case err == nil:
		t.out = protowire.AppendVarint(t.tag(field, protowire.VarintType), n)

	case field.Kind() == protoreflect.EnumKind && quoted:
		// An unknown name is ignored, as an unknown field is.
		if value := field.Enum().Values().ByName(protoreflect.Name(text)); value != nil {
			t.out = protowire.AppendVarint(t.tag(field, protowire.VarintType), uint64(value.Number()))
		}
	case field.Name() == "int_value":
		// JavaScript sends every whole number as an integer, even 1e300. As a string it keeps all its digits.
		_, err = strconv.ParseFloat(text, 64)
		t.out = appendStringValue(t.out, text)
		return err == nil
	default:
		return false
	}
	return true
}

func parseInteger(kind protoreflect.Kind, text string) (uint64, error) {
	bits := 32
	switch kind {
	case protoreflect.Fixed64Kind:
		return strconv.ParseUint(text, 10, 64)
	case protoreflect.Fixed32Kind, protoreflect.Uint32Kind:
		return strconv.ParseUint(text, 10, 32)
	case protoreflect.Int64Kind:
		bits = 64
	}
	n, err := strconv.ParseInt(text, 10, bits)
	return uint64(n), err
}

// plainDigits rewrites an integer that has a fraction or an exponent, such as 1.5e3, without rounding it.
// It returns other text unchanged.
func plainDigits(text string) string {
	const maxLength = 64

	// The magnitude is checked first, because the cost of the exact value grows with the exponent.
	f, err := strconv.ParseFloat(text, 64)
	if err == nil && f == 0 {
		return "0"
	}
	if err == nil && len(text) <= maxLength && math.Abs(f) >= 1 && math.Abs(f) <= math.MaxUint64 {
		if exact, ok := new(big.Rat).SetString(text); ok {
			return exact.RatString()
		}
	}
	return text
}

// decodeID treats an odd number of digits as no ID, which is what repair does with other wrong lengths.
func decodeID(text string) ([]byte, error) {
	id, err := hex.DecodeString(text)
	if errors.Is(err, hex.ErrLength) {
		return nil, nil
	}
	return id, err
}

// decodeBase64 accepts the standard and the URL-safe alphabet, with or without padding.
func decodeBase64(text string) ([]byte, error) {
	encoding := base64.RawStdEncoding
	if strings.ContainsAny(text, "-_") {
		encoding = base64.RawURLEncoding
	}
	return encoding.DecodeString(strings.TrimRight(text, "=\r\n"))
}
