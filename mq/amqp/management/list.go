package management

import (
	"bytes"
	"encoding/json"

	"nekoq/services/errs"
	"nekoq/services/memory"
)

// entry is an item of a list. It is loaded only if the response needs it, so a page of a long list is cheap.
type entry struct {
	name string
	load func() (object, error)
}

// entriesOf converts a slice of entries, objects or structs.
func entriesOf(slice any) (list []entry, err error) {
	if list, ok := slice.([]entry); ok {
		return list, nil
	}
	items, err := convert[[]object](slice)
	for _, item := range items {
		name, _ := item["name"].(string)
		list = append(list, entry{name, func() (object, error) { return item, nil }})
	}
	return list, err
}

// load returns the selected columns of the entries.
func (r *request) load(list []entry) ([]json.RawMessage, error) {
	items := make([]json.RawMessage, len(list))
	for i, e := range list {
		item, err := e.load()
		if err != nil {
			return nil, err
		}
		if err := r.ctx.Err(); err != nil {
			return nil, err
		}
		if items[i], err = json.Marshal(r.selectColumns(item)); err != nil {
			return nil, err
		}
		if err := memory.Reserve(r.ctx, len(items[i])); err != nil {
			return nil, errs.New(errs.CodeOf(err), "%s; page or columns shorten a list", errs.From(err).Message)
		}
	}
	return items, nil
}

// only turns the handler of a list with at most one item into that of the item.
func only(handle func(*request) (any, error)) func(*request) (any, error) {
	return func(r *request) (any, error) {
		slice, err := handle(r)
		if err != nil {
			return nil, err
		}
		list, err := entriesOf(slice)
		if err != nil {
			return nil, err
		}
		if len(list) == 0 {
			return nil, errs.New(errs.NotFound, "%.300s does not exist", r.URL.Path)
		}
		return list[0].load()
	}
}

// convert returns the T with the same JSON as v.
func convert[T any](v any) (out T, err error) {
	if same, ok := v.(T); ok {
		return same, nil
	}
	text, err := json.Marshal(v)
	if err != nil {
		return out, err
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	err = decoder.Decode(&out)
	return out, err
}
