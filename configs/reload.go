package configs

import (
	"maps"
	"reflect"
)

// TakeOver gives l with the values of next that a running process can take over: those of
// fields with the tag live:"true". It names these keys with their values, and the keys that
// differ too and need a restart.
func (l *Loaded) TakeOver(next *Loaded) (out *Loaded, taken, restart []string) {
	out = &Loaded{Config: l.Config, origins: map[string]string{}}
	maps.Copy(out.origins, l.origins)

	now, then := reflect.ValueOf(&out.Config).Elem(), reflect.ValueOf(next.Config)
	for _, s := range schema {
		for _, f := range s.fields {
			old, value := now.FieldByIndex(f.index), then.FieldByIndex(f.index)
			if f.live {
				out.origins[f.key] = next.Origin(f.key)
			}

			switch {
			case reflect.DeepEqual(old.Interface(), value.Interface()):
			case f.live:
				old.Set(value)
				taken = append(taken, f.key+" = "+literal(value))
			default:
				restart = append(restart, f.key)
			}
		}
	}

	return out, taken, restart
}
