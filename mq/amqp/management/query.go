package management

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/internal/rabbitpolicy"
	"nekoq/services/errs"
)

const (
	defaultPageSize = 100
	maxPageSize     = 500
	maxQueryBytes   = 2048
	matchTimeout    = 2 * time.Second // for all names of a list
)

// applyQuery filters, sorts and pages a list, and selects the columns of a list or an object.
func (r *request) applyQuery(result any) (any, error) {
	if len(r.URL.RawQuery) > maxQueryBytes {
		return nil, errs.New(errs.InvalidArgument, "the query has %d bytes; the limit is %d", len(r.URL.RawQuery), maxQueryBytes)
	}
	if _, encoded := result.(json.RawMessage); encoded || reflect.ValueOf(result).Kind() != reflect.Slice {
		if !r.query.Has("columns") {
			return result, nil
		}
		item, err := convert[object](result)
		return r.selectColumns(item), err
	}

	all, err := entriesOf(result)
	if err != nil {
		return nil, err
	}
	items, err := r.filter(all)
	if err == nil && r.query.Has("sort") {
		err = sortBy(items, r.query.Get("sort"))
	}
	if err != nil {
		return nil, err
	}
	if r.flag("sort_reverse") {
		slices.Reverse(items)
	}
	if !r.query.Has("page") {
		return r.load(items)
	}
	return r.page(items, len(all))
}

func (r *request) filter(all []entry) (items []entry, err error) {
	text := r.query.Get("name")
	if text == "" {
		return all, nil
	}
	if !r.flag("use_regex") {
		text = regexp.QuoteMeta(text)
	}
	pattern, err := rabbitpolicy.Compile("(?i)" + text)
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "name: %v", err)
	}

	start := time.Now()
	for _, item := range all {
		matches, err := pattern(item.name)
		if err != nil || time.Since(start) > matchTimeout {
			return nil, errs.Invalid("name", text, "a simpler pattern, which is matched within "+matchTimeout.String())
		}
		if matches {
			items = append(items, item)
		}
	}
	return items, nil
}

func (r *request) page(items []entry, total int) (object, error) {
	size, err := strconv.Atoi(cmp.Or(r.query.Get("page_size"), strconv.Itoa(defaultPageSize)))
	if err != nil || size < 1 || size > maxPageSize {
		return nil, errs.Invalid("page_size", r.query.Get("page_size"), fmt.Sprint("1 to ", maxPageSize))
	}
	pages := (len(items) + size - 1) / size
	number, err := strconv.Atoi(r.query.Get("page"))
	if err != nil || number < 1 || number > max(pages, 1) {
		return nil, errs.Invalid("page", r.query.Get("page"), fmt.Sprint("1 to ", max(pages, 1)))
	}

	page, err := r.load(items[(number-1)*size : min(number*size, len(items))])
	return object{
		"items": page, "page": number, "page_size": size, "page_count": pages,
		"item_count": len(page), "filtered_count": len(items), "total_count": total,
	}, err
}

// selectColumns returns the fields that the parameter columns names, or all without it.
func (r *request) selectColumns(item object) object {
	if r.query.Get("columns") == "" {
		return item
	}
	selected := object{}
	for column := range strings.SplitSeq(r.query.Get("columns"), ",") {
		if value := lookUp(item, column); value != nil {
			setField(selected, column, value)
		}
	}
	return selected
}

// lookUp returns a field, or nil. A dot in its path leads into a nested object.
func lookUp(item object, path string) any {
	name, rest, nested := strings.Cut(path, ".")
	if !nested || item[name] == nil {
		return item[name]
	}
	inner, _ := convert[object](item[name]) // other values have no fields
	return lookUp(inner, rest)
}

func setField(item object, path string, value any) {
	name, rest, nested := strings.Cut(path, ".")
	if !nested {
		item[name] = value
		return
	}
	if item[name] == nil {
		item[name] = object{}
	}
	if inner, ok := item[name].(object); ok { // otherwise the whole field is selected
		setField(inner, rest, value)
	}
}

// sortBy orders a list by a field: numbers by their value, and everything else as text.
func sortBy(list []entry, field string) error {
	type keyed struct {
		entry
		number float64
		text   string
	}
	keys := make([]keyed, len(list))
	for i, e := range list {
		item, err := e.load()
		if err != nil {
			return err
		}
		value := lookUp(item, field)
		number, _ := convert[float64](value)
		keys[i] = keyed{e, number, fmt.Sprint(value)}
	}

	slices.SortStableFunc(keys, func(a, b keyed) int { return cmp.Or(cmp.Compare(a.number, b.number), cmp.Compare(a.text, b.text)) })
	for i := range keys {
		list[i] = keys[i].entry
	}
	return nil
}
