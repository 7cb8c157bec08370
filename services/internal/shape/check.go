package shape

import "reflect"

// Check returns an error for the first limit that v exceeds. v has the shape's type, or points to it.
func (s *Shape) Check(v any) error {
	var t totals
	return t.check(s, reflect.ValueOf(v)).err()
}

// CheckCount checks the length of the list or map f. A binary decoder calls it before it reads the items.
// total is the number of items in the request so far, including these.
func (f *Field) CheckCount(count, total int) error {
	switch {
	case f.exceededBy(count):
		return f.tooMany(count).inField(f.Name).err()
	case total > MaxItems:
		return tooManyInRequest(total).inField(f.Name).err()
	}
	return nil
}

// CheckDepth checks the nesting depth of the recursive field f. A binary decoder calls it before it descends.
func (f *Field) CheckDepth(depth int) error {
	if depth > f.MaxDepth {
		return f.tooDeep().inField(f.Name).err()
	}
	return nil
}

func (t *totals) check(s *Shape, v reflect.Value) *violation {
	for v.Kind() == reflect.Pointer {
		if v.IsNil() {
			return nil
		}
		v = v.Elem()
	}

	switch s.Kind {
	case Text, Base64:
		return t.addText(s, v.Len())
	case Raw:
		if v.Kind() == reflect.Slice {
			return t.addText(s, v.Len())
		}
	case Struct:
		return t.checkFields(s, v)
	case List, Pairs, Map:
		return t.checkItems(s, v)
	}
	return nil
}

func (t *totals) checkFields(s *Shape, v reflect.Value) *violation {
	for i := range s.checkedFields {
		f := &s.checkedFields[i]
		field, err := v.FieldByIndexErr(f.Index)
		if err != nil {
			continue // promoted through a nil embedded pointer
		}

		if f.MaxDepth > 0 {
			if t.depth >= f.MaxDepth && !field.IsZero() {
				return f.tooDeep().inField(f.Name)
			}
			t.depth++
		}
		if viol := t.check(f.Shape, field); viol != nil {
			return viol.inField(f.Name)
		}
		if f.MaxDepth > 0 {
			t.depth--
		}
	}
	return nil
}

func (t *totals) checkItems(s *Shape, v reflect.Value) *violation {
	count, start := v.Len(), t.bytes
	if count == 0 {
		return nil
	}
	if s.exceededBy(count) {
		return s.tooMany(count)
	}
	if viol := t.addItems(count); viol != nil {
		return viol
	}

	switch s.Kind {
	case List:
		for i := range count {
			if viol := t.check(s.Elem, v.Index(i)); viol != nil {
				return viol.atIndex(i)
			}
		}
	case Pairs:
		for i := range count {
			if viol := t.checkEntry(s, v.Index(i).Field(0), v.Index(i).Field(1)); viol != nil {
				return viol
			}
		}
	case Map:
		// Reuse one key and one value, because MapIter.Key and MapIter.Value would allocate for each entry.
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		for entries := v.MapRange(); entries.Next(); {
			key.SetIterKey(entries)
			value.SetIterValue(entries)
			if viol := t.checkEntry(s, key, value); viol != nil {
				return viol
			}
		}
	}
	return t.checkTotal(s, start)
}

func (t *totals) checkEntry(s *Shape, key, value reflect.Value) *violation {
	if viol := t.addKey(s, len(key.String())); viol != nil {
		return viol
	}
	if viol := t.check(s.Elem, value); viol != nil {
		return viol.inField(key.String())
	}
	return nil
}
