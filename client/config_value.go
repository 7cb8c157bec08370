package client

import (
	"encoding"
	"os"
	"slices"

	"nekoq/services/errs"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/format"
)

// ConfValue is the effective value of one configuration key.
type ConfValue api.Value

// Text returns the raw content.
func (v ConfValue) Text() string { return string(v.Bytes) }

// Decode decodes the content into the pointer dst, according to its content type:
//   - json, yaml and toml use the struct tags of those names. Large integers in JSON keep their digits, as in [HandleJSON].
//   - properties decodes into a struct with "properties" tags, or into a map of strings.
//   - text decodes into a string, a []byte or an encoding.TextUnmarshaler.
func (v ConfValue) Decode(dst any) error {
	var err error
	switch v.Type {
	case api.JSON:
		err = unmarshalJSON(v.Bytes, dst)
	case api.Text:
		switch p := dst.(type) {
		case *string:
			*p = string(v.Bytes)
		case *[]byte:
			*p = append([]byte(nil), v.Bytes...)
		case encoding.TextUnmarshaler:
			err = p.UnmarshalText(v.Bytes)
		default:
			err = errs.New(errs.InvalidArgument, "text content can be decoded into a string, bytes or a TextUnmarshaler, not into %T", dst)
		}
	default:
		err = format.Decode(v.Type, v.Bytes, dst)
	}
	if err != nil {
		return errs.New(errs.InvalidArgument, "%s: cannot decode the %s content into %T", v.Key, v.Type, dst).Wrap(err)
	}
	return nil
}

// ConfSet is one immutable version of the effective configuration of a group or key.
type ConfSet struct {
	Area, Group string
	Hash        string   // identifies the version
	Revision    uint64   // store revision of the last change of any configuration when it was read
	Cached      bool     // loaded from the cache file, and not yet confirmed by a server
	Withheld    []string // secret keys that this client may not read
	values      map[string]ConfValue
	keys        []string
}

// Keys returns the keys in order.
func (s *ConfSet) Keys() []string { return append([]string(nil), s.keys...) }

// Get returns the value of a key, and whether it exists.
func (s *ConfSet) Get(key string) (ConfValue, bool) {
	v, ok := s.values[key]
	return v, ok
}

// Text returns the raw content of a key, or fallback if it does not exist.
func (s *ConfSet) Text(key, fallback string) string {
	if v, ok := s.values[key]; ok {
		return v.Text()
	}
	return fallback
}

// Decode decodes the value of a key into dst; see [ConfValue.Decode].
func (s *ConfSet) Decode(key string, dst any) error {
	v, ok := s.values[key]
	if !ok && slices.Contains(s.Withheld, key) {
		return api.Withheld(api.Address{Area: s.Area, Group: s.Group, Key: key})
	}
	if !ok {
		return noSuchKey(s.Area, s.Group, key)
	}
	return v.Decode(dst)
}

func newConfSet(e *api.Effective) *ConfSet {
	s := &ConfSet{
		Area:     e.Area,
		Group:    e.Group,
		Hash:     e.Hash,
		Revision: e.Revision,
		Withheld: e.Withheld,
		values:   make(map[string]ConfValue, len(e.Values)),
	}
	for _, v := range e.Values {
		s.values[v.Key] = ConfValue(v)
		s.keys = append(s.keys, v.Key)
	}
	return s
}

// instanceName returns the default name of this process, Name@hostname.
func (c *Config) instanceName() string {
	host, err := os.Hostname()
	if err != nil || host == "" {
		return c.Name
	}
	s := c.Name + "@" + host
	return s[:min(len(s), 128)]
}
