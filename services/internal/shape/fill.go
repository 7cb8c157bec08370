package shape

import "slices"

// FillLists returns the JSON text with [] in place of each null or absent list, at any depth. It returns
// text itself if nothing needs to change.
func (s *Shape) FillLists(text []byte) []byte {
	f := filler{lexer: lexer{text: text}}
	f.fillValue(s)
	if f.filled == nil {
		return text
	}
	return append(f.filled, text[f.copied:]...)
}

// filler rewrites JSON for FillLists. It starts copying at the first replacement.
type filler struct {
	lexer
	filled []byte // the output for text[:copied]
	copied int
}

// replace writes parts in place of text[from:to].
func (f *filler) replace(from, to int, parts ...string) {
	if f.filled == nil {
		f.filled = make([]byte, 0, len(f.text)+len(f.text)/8+64)
	}
	f.filled = append(f.filled, f.text[f.copied:from]...)
	for _, part := range parts {
		f.filled = append(f.filled, part...)
	}
	f.copied = to
}

func (f *filler) fillValue(s *Shape) {
	switch first := f.peek(); {
	case s.Kind == List && first == 'n':
		start := f.pos
		f.skip()
		f.replace(start, f.pos, "[]")
	case s.Kind == List && first == '[':
		for f.pos++; f.more(']'); {
			f.fillValue(s.Elem)
		}
	case s.Kind == Map && first == '{':
		for f.pos++; f.more('}'); {
			f.readKey()
			f.fillValue(s.Elem)
		}
	case s.Kind == Struct && first == '{':
		f.fillStruct(s)
	default:
		f.skip()
	}
}

func (f *filler) fillStruct(s *Shape) {
	presentLists := make([]string, 0, 16)
	separator := ""
	for f.pos++; f.more('}'); separator = "," {
		key, _ := f.readKey()
		i := s.indexOf(key)
		if i < 0 {
			f.skip()
			continue
		}
		if s.Fields[i].Kind == List {
			presentLists = append(presentLists, s.Fields[i].Name)
		}
		f.fillValue(s.Fields[i].Shape)
	}

	for i := range s.Fields {
		if field := &s.Fields[i]; field.Kind == List && !field.nilIsAbsent && !slices.Contains(presentLists, field.Name) {
			f.replace(f.pos-1, f.pos-1, separator, `"`, field.Name, `":[]`)
			separator = ","
		}
	}
}
