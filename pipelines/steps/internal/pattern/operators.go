package pattern

import (
	"bytes"
	"net/netip"
	"slices"
	"unicode/utf8"

	"nekoq/pipelines/internal/rawjson"
	"nekoq/pipelines/steps/internal/event"
)

// test examines a value that is neither an array nor an object.
type test func(v rawjson.Value) bool

// tests is the list of a field. Any value of the field may pass any test.
type tests struct {
	any    []test
	cost   int  // tests, counting those inside of anything-but
	absent bool // exists: false
}

func (t *tests) match(e *event.Event, v rawjson.Value) bool {
	passed, found := t.search(e, v)
	return passed || (t.absent && !found)
}

// search looks into arrays. An object is not a value, so it does not exist.
func (t *tests) search(e *event.Event, v rawjson.Value) (passed, found bool) {
	switch v.Kind() {
	case rawjson.Missing, rawjson.Object:
		return false, false
	case rawjson.Array:
		for element := range v.Elements() {
			passed, exists := t.search(e, element)
			found = found || exists
			if passed {
				return true, true
			}
		}
		return false, found
	}
	return e.Spend(t.cost*len(v.Raw())) && passesAny(t.any, v), true
}

func passesAny(list []test, v rawjson.Value) bool {
	return slices.ContainsFunc(list, func(t test) bool { return t(v) })
}

func compileTests(path string, list rawjson.Value) (*tests, error) {
	if list.Kind() != rawjson.Array || list.Size() == 1 {
		return nil, invalid(path, list, `a list of at least one value or operator, such as ["a"] or [{"prefix": "a"}]`)
	}

	t := &tests{cost: list.Size() - 1}
	for v := range list.Elements() {
		if v.Kind() != rawjson.Object && v.Kind() != rawjson.Array {
			t.any = append(t.any, equals(v))
			continue
		}

		name, operand := operator(v)
		if name == "exists" && string(operand.Raw()) == "false" {
			t.absent = true
			continue
		}
		compiled, want := compileOperator(name, operand)
		if compiled == nil {
			return nil, invalid(path, v, want)
		}
		t.any = append(t.any, compiled)
	}
	return t, nil
}

// operator returns the only member of an object, or nothing.
func operator(v rawjson.Value) (name string, operand rawjson.Value) {
	for key, member := range v.Members() {
		if 2+member.Size() == v.Size() {
			return string(key.Text()), member
		}
	}
	return "", rawjson.Value{}
}

// compileOperator returns a test, which is nil if the operand is not what the operator wants.
func compileOperator(name string, operand rawjson.Value) (t test, want string) {
	switch name {
	case "prefix", "suffix":
		if inner, text := operator(operand); inner == "equals-ignore-case" {
			name, operand = name+"-ignore-case", text
		}
		return textTest(name, operand), `a string, or {"equals-ignore-case": STRING}`
	case "equals-ignore-case":
		return textTest(name, operand), "a string"
	case "wildcard":
		return textTest(name, operand), `a string without **, in which a backslash precedes only * or another backslash`
	case "anything-but":
		return anythingBut(operand), "a string, a number, a list of either, or one of prefix, suffix, wildcard and equals-ignore-case with a string or a list of strings"
	case "numeric":
		return numeric(operand), `a comparison such as ["=", 1], or a range from low to high such as [">", 0, "<=", 5]`
	case "cidr":
		return cidr(operand), "a network such as 10.0.0.0/24 or 2001:db8::/32"
	case "exists":
		if operand.Kind() == rawjson.Bool {
			t = func(rawjson.Value) bool { return true }
		}
		return t, "true or false"
	}
	return nil, "a string, a number, true, false, null, or an object with one of prefix, suffix, equals-ignore-case, wildcard, anything-but, numeric, cidr and exists"
}

func equals(want rawjson.Value) test {
	switch want.Kind() {
	case rawjson.String:
		text := want.Text()
		return onText(func(s []byte) bool { return bytes.Equal(s, text) })
	case rawjson.Number:
		n := parseDecimal(want.Raw())
		return onNumber(func(d decimal) bool { return d.compare(n) == 0 })
	}
	return func(v rawjson.Value) bool { return bytes.Equal(v.Raw(), want.Raw()) }
}

func onText(f func([]byte) bool) test {
	return func(v rawjson.Value) bool { return v.Kind() == rawjson.String && f(v.Text()) }
}

func onNumber(f func(decimal) bool) test {
	return func(v rawjson.Value) bool { return v.Kind() == rawjson.Number && f(parseDecimal(v.Raw())) }
}

func textTest(name string, operand rawjson.Value) test {
	if operand.Kind() != rawjson.String {
		return nil
	}
	text := operand.Text()
	runes := utf8.RuneCount(text) // the cases of a letter can differ in bytes

	switch name {
	case "prefix":
		return onText(func(s []byte) bool { return bytes.HasPrefix(s, text) })
	case "suffix":
		return onText(func(s []byte) bool { return bytes.HasSuffix(s, text) })
	case "equals-ignore-case":
		return onText(func(s []byte) bool { return bytes.EqualFold(s, text) })
	case "prefix-ignore-case":
		return onText(func(s []byte) bool { return bytes.EqualFold(s[:runeOffset(s, runes)], text) })
	case "suffix-ignore-case":
		return onText(func(s []byte) bool { return bytes.EqualFold(s[runeOffset(s, utf8.RuneCount(s)-runes):], text) })
	}
	return wildcard(text)
}

// runeOffset returns the length of the first n runes.
func runeOffset(s []byte, n int) (offset int) {
	for ; n > 0 && offset < len(s); n-- {
		_, size := utf8.DecodeRune(s[offset:])
		offset += size
	}
	return offset
}

func wildcard(text []byte) test {
	parts := [][]byte{nil} // the texts around the stars
	for i := 0; i < len(text); i++ {
		last := len(parts) - 1
		switch text[i] {
		case '*':
			if last > 0 && parts[last] == nil {
				return nil
			}
			parts = append(parts, nil)
			continue
		case '\\':
			if i++; i == len(text) || (text[i] != '*' && text[i] != '\\') {
				return nil
			}
		}
		parts[last] = append(parts[last], text[i])
	}

	return onText(func(s []byte) bool {
		s, ok := bytes.CutPrefix(s, parts[0])
		if !ok || len(parts) == 1 {
			return ok && len(s) == 0
		}
		for _, part := range parts[1 : len(parts)-1] {
			if _, s, ok = bytes.Cut(s, part); !ok {
				return false
			}
		}
		return bytes.HasSuffix(s, parts[len(parts)-1])
	})
}

func anythingBut(operand rawjson.Value) test {
	name := ""
	if operand.Kind() == rawjson.Object {
		name, operand = operator(operand)
		if !slices.Contains([]string{"prefix", "suffix", "wildcard", "equals-ignore-case"}, name) {
			return nil
		}
	}
	values := []rawjson.Value{operand}
	if operand.Kind() == rawjson.Array {
		values = slices.Collect(operand.Elements())
	}

	var excluded []test
	for _, v := range values {
		var t test
		switch {
		case (name == "prefix" || name == "suffix") && string(v.Raw()) == `""`: // would exclude every string
		case name != "":
			t = textTest(name, v)
		case v.Kind() == rawjson.String || v.Kind() == rawjson.Number:
			t = equals(v)
		}
		if t == nil {
			return nil
		}
		excluded = append(excluded, t)
	}
	if excluded == nil {
		return nil
	}
	return func(v rawjson.Value) bool { return !passesAny(excluded, v) }
}

// comparisons has the outcomes that each operator accepts: less, equal and greater.
var comparisons = map[string][3]bool{
	"<":  {true, false, false},
	"<=": {true, true, false},
	"=":  {false, true, false},
	">=": {false, true, true},
	">":  {false, false, true},
}

func numeric(operand rawjson.Value) test {
	type bound struct {
		accepts [3]bool
		limit   decimal
	}
	var bounds []bound
	for pair := range slices.Chunk(slices.Collect(operand.Elements()), 2) {
		if len(pair) != 2 || pair[0].Kind() != rawjson.String || pair[1].Kind() != rawjson.Number {
			return nil
		}
		accepts, ok := comparisons[string(pair[0].Text())]
		if !ok {
			return nil
		}
		bounds = append(bounds, bound{accepts, parseDecimal(pair[1].Raw())})
	}

	isRange := len(bounds) == 2 && bounds[0].accepts[2] && bounds[1].accepts[0] && bounds[0].limit.compare(bounds[1].limit) < 0
	if len(bounds) != 1 && !isRange {
		return nil
	}
	return onNumber(func(d decimal) bool {
		return !slices.ContainsFunc(bounds, func(b bound) bool { return !b.accepts[1+d.compare(b.limit)] })
	})
}

func cidr(operand rawjson.Value) test {
	if operand.Kind() != rawjson.String {
		return nil
	}
	network, err := netip.ParsePrefix(string(operand.Text()))
	if err != nil {
		return nil
	}
	return onText(func(s []byte) bool {
		address, err := netip.ParseAddr(string(s))
		return err == nil && network.Contains(address)
	})
}
