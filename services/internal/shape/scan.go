package shape

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"nekoq/services/errs"
)

// maxMismatchBytes limits the bytes of unknown fields, duplicate fields and values of the wrong type that
// Scan accepts. Smaller amounts are left to the decoder, which reports several errors at once.
const maxMismatchBytes = 4096

// Scan checks JSON against the limits without decoding it, and returns an error for the first that it
// exceeds. If it succeeds, the limits bound the cost of decoding. Syntax errors are left to the decoder,
// which finds them before it allocates values.
func (s *Shape) Scan(text []byte) error {
	sc := scanner{lexer: lexer{text: text}}
	return sc.scanValue(s).err()
}

// Scan is like Shape.Scan for the JSON value of this field alone. Errors include the field's name.
func (f *Field) Scan(text []byte) error {
	sc := scanner{lexer: lexer{text: text}}
	if viol := sc.scanValue(f.Shape); viol != nil {
		return viol.inField(f.Name).err()
	}
	return nil
}

// Outline is like Scan, but also returns simplified JSON for a schema validator. Each Raw value becomes
// {}, because only a later decoder knows its limits and the validator must not build it. A number in a
// Numeric field becomes "0". A string for which the schema has no rule becomes "".
func (s *Shape) Outline(text []byte) ([]byte, error) {
	sc := scanner{lexer: lexer{text: text}, buildOutline: true}
	if viol := sc.scanValue(s); viol != nil {
		return nil, viol.err()
	}
	if sc.outline == nil {
		return text, nil
	}
	return append(sc.outline, text[sc.copied:]...), nil
}

// scanner walks JSON and a Shape together, for Scan and Outline.
type scanner struct {
	lexer
	totals
	mismatchBytes int

	buildOutline bool
	outline      []byte // the output for text[:copied]
	copied       int
}

func (sc *scanner) scanValue(s *Shape) *violation {
	first := sc.peek()
	switch {
	case s.Kind == Raw:
		return sc.scanOpaque(s, "{}")
	case s.Numeric && (first == '-' || ('0' <= first && first <= '9')):
		return sc.scanOpaque(s, `"0"`)
	case first == '"' && (s.Kind == Text || s.Kind == Word || s.Kind == Base64):
		return sc.scanString(s)
	case first == '[' && s.Kind == List:
		return sc.scanList(s)
	case first == '{' && (s.Kind == Map || s.Kind == Pairs):
		return sc.scanMap(s)
	case first == '{' && s.Kind == Struct:
		return sc.scanStruct(s)
	}

	size := sc.skip()
	isLiteral := first != '"' && first != '[' && first != '{' && size <= maxWordBytes
	if (isLiteral && (s.Kind == Scalar || first == 'n')) || sc.addMismatch(size) {
		return nil
	}
	want := "want " + expectedJSON[s.Kind]
	return &violation{code: errs.InvalidArgument, text: want, detail: errs.Detail{Limit: want}}
}

var expectedJSON = [...]string{
	Scalar: "a number, true or false", Word: "a string", Text: "a string", Base64: "a base64 string",
	List: "an array", Pairs: "an object", Map: "an object", Struct: "an object",
}

// addMismatch counts bytes that do not fit the shape, and reports whether their total is still acceptable.
func (sc *scanner) addMismatch(size int) bool {
	sc.mismatchBytes += size
	return sc.mismatchBytes <= maxMismatchBytes
}

func (sc *scanner) scanString(s *Shape) *violation {
	start := sc.pos
	text, size := sc.readString()
	if s.isFree {
		sc.replaceInOutline(start, `""`)
	}

	if s.Kind == Base64 {
		padding := min(len(text)-len(bytes.TrimRight(text, "=")), 2)
		size = (size - padding) * 3 / 4
	}
	return sc.addText(s, size)
}

// scanOpaque checks the size of a value that only its decoder can validate, and replaces it with
// placeholder in the outline.
func (sc *scanner) scanOpaque(s *Shape, placeholder string) *violation {
	start := sc.pos
	size := sc.skip()
	sc.replaceInOutline(start, placeholder)
	return sc.addText(s, size)
}

// replaceInOutline writes placeholder in place of the value that began at start.
func (sc *scanner) replaceInOutline(start int, placeholder string) {
	if !sc.buildOutline {
		return
	}
	if sc.outline == nil {
		const usualOutlineBytes = 128
		sc.outline = make([]byte, 0, usualOutlineBytes)
	}
	sc.outline = append(append(sc.outline, sc.text[sc.copied:start]...), placeholder...)
	sc.copied = sc.pos
}

func (sc *scanner) scanList(s *Shape) *violation {
	start := sc.bytes
	sc.pos++
	for count := 0; sc.more(']'); count++ {
		if s.exceededBy(count + 1) {
			return s.tooMany(count + sc.countRest(']'))
		}
		if viol := sc.addItems(1); viol != nil {
			return viol
		}
		if viol := sc.scanValue(s.Elem); viol != nil {
			return viol.atIndex(count)
		}
	}
	return sc.checkTotal(s, start)
}

func (sc *scanner) scanMap(s *Shape) *violation {
	start := sc.bytes
	sc.pos++
	for count := 0; sc.more('}'); count++ {
		if s.exceededBy(count + 1) {
			return s.tooMany(count + sc.countRest('}'))
		}
		key, size := sc.readKey()
		if viol := sc.addKey(s, size); viol != nil {
			return viol
		}
		if viol := sc.addItems(1); viol != nil {
			return viol
		}

		// In Pairs, a name may have a list of values. Each of them counts as an item.
		elem, before := s.Elem, sc.items
		if s.Kind == Pairs && sc.peek() == '[' {
			elem = &Shape{Kind: List, Max: s.Max, Elem: s.Elem}
		}
		if viol := sc.scanValue(elem); viol != nil {
			return viol.inField(string(key))
		}
		if s.Kind == Pairs {
			count += max(sc.items-before-1, 0)
		}
	}
	return sc.checkTotal(s, start)
}

func (sc *scanner) scanStruct(s *Shape) *violation {
	var seen uint64 // a bit for each of the first 64 fields
	sc.pos++
	for sc.more('}') {
		start := sc.pos
		key, _ := sc.readKey()
		i := s.indexOf(key)
		if i < 0 {
			sc.skip()
			if !sc.addMismatch(sc.pos - start) {
				return s.unknownField(key)
			}
			continue
		}

		f := &s.Fields[i]
		if viol := sc.scanField(f); viol != nil {
			return viol.inField(f.Name)
		}
		if seen&(1<<i) != 0 && !sc.addMismatch(sc.pos-start) {
			return (&violation{
				code:   errs.InvalidArgument,
				text:   "it is given more than once",
				detail: errs.Detail{Limit: "each field once"},
			}).inField(f.Name)
		}
		seen |= 1 << i
	}
	return nil
}

func (sc *scanner) scanField(f *Field) *violation {
	if f.MaxDepth == 0 {
		return sc.scanValue(f.Shape)
	}
	if sc.depth >= f.MaxDepth && sc.peek() != 'n' {
		return f.tooDeep()
	}

	sc.depth++
	viol := sc.scanValue(f.Shape)
	sc.depth--
	return viol
}

// maxKeyBytes exceeds the length of every field name, even with all its letters escaped.
const maxKeyBytes = 512

// indexOf returns the index of the field that encoding/json would decode key into, or -1.
func (s *Shape) indexOf(key []byte) int {
	for i := range s.Fields {
		if s.Fields[i].Name == string(key) {
			return i
		}
	}
	if len(key) > maxKeyBytes {
		return -1
	}

	name := string(key)
	if strings.Contains(name, `\`) && json.Unmarshal([]byte(`"`+name+`"`), &name) != nil {
		return -1
	}
	return slices.IndexFunc(s.Fields, func(f Field) bool { return strings.EqualFold(f.Name, name) })
}

func (s *Shape) unknownField(key []byte) *violation {
	name := string(key[:min(len(key), maxKeyBytes)])
	known := make([]string, len(s.Fields))
	for i := range s.Fields {
		known[i] = s.Fields[i].Name
	}

	help := "known fields: " + strings.Join(known, ", ")
	if near := errs.Nearest(name, known); near != "" {
		help = "did you mean " + near + "?"
	}
	return (&violation{code: errs.UnknownField, text: "unknown field; " + help, detail: errs.Detail{Help: help}}).inField(name)
}
