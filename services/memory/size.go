package memory

import "reflect"

// fieldBytes is the estimated size of a field name. A number counts half as much.
const fieldBytes = 16

// SizeOf estimates the encoded size of v without encoding it. It follows exported fields recursively, and
// counts shared data once per reference. v must have no cycles.
func SizeOf(v any) int64 { return sizeOf(reflect.ValueOf(v)) }

func sizeOf(v reflect.Value) (n int64) {
	switch v.Kind() {
	case reflect.String:
		return int64(v.Len()) + 3
	case reflect.Pointer, reflect.Interface:
		return sizeOf(v.Elem())
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return int64(v.Len())
		}
		for i := range v.Len() {
			n += sizeOf(v.Index(i)) + 1
		}
	case reflect.Map:
		for entry := v.MapRange(); entry.Next(); {
			n += sizeOf(entry.Key()) + sizeOf(entry.Value())
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Field(i); f.CanInterface() && !f.IsZero() {
				n += fieldBytes + sizeOf(f)
			}
		}
	case reflect.Invalid:
	default:
		return fieldBytes / 2
	}
	return n
}
