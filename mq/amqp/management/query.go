package management

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dlclark/regexp2"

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
		return r.selectColumns(item)[0], err
	}

	all, err := convert[[]object](result)
	if err != nil {
		return nil, err
	}
	items, err := r.filter(all)
	if err != nil {
		return nil, err
	}
	if by := r.query.Get("sort"); by != "" {
		slices.SortStableFunc(items, func(a, b object) int { return compareValues(lookUp(a, by), lookUp(b, by)) })
	}
	if r.query.Get("sort_reverse") == "true" {
		slices.Reverse(items)
	}
	if !r.query.Has("page") {
		return r.selectColumns(items...), nil
	}
	return r.page(items, len(all))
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

func (r *request) filter(all []object) (items []object, err error) {
	text := r.query.Get("name")
	if text == "" {
		return all, nil
	}
	if r.query.Get("use_regex") != "true" {
		text = regexp2.Escape(text)
	}
	pattern, err := regexp2.Compile(text, regexp2.RE2|regexp2.IgnoreCase)
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "name: %v", err)
	}
	pattern.MatchTimeout = matchTimeout

	start := time.Now()
	for _, item := range all {
		name, _ := item["name"].(string)
		matches, err := pattern.MatchString(name)
		if err != nil || time.Since(start) > matchTimeout {
			return nil, errs.Invalid("name", text, "a simpler pattern, which is matched within "+matchTimeout.String())
		}
		if matches {
			items = append(items, item)
		}
	}
	return items, nil
}

func (r *request) page(items []object, total int) (object, error) {
	size, err := strconv.Atoi(cmp.Or(r.query.Get("page_size"), strconv.Itoa(defaultPageSize)))
	if err != nil || size < 1 || size > maxPageSize {
		return nil, errs.Invalid("page_size", r.query.Get("page_size"), fmt.Sprint("1 to ", maxPageSize))
	}
	pages := (len(items) + size - 1) / size
	number, err := strconv.Atoi(r.query.Get("page"))
	if err != nil || number < 1 || number > max(pages, 1) {
		return nil, errs.Invalid("page", r.query.Get("page"), fmt.Sprint("1 to ", max(pages, 1)))
	}

	page := items[(number-1)*size : min(number*size, len(items))]
	return object{
		"items": r.selectColumns(page...), "page": number, "page_size": size, "page_count": pages,
		"item_count": len(page), "filtered_count": len(items), "total_count": total,
	}, nil
}

// selectColumns returns the items with only the fields that the parameter columns names, if it is set.
func (r *request) selectColumns(items ...object) []object {
	selected := append([]object{}, items...)
	if columns := r.query.Get("columns"); columns != "" {
		for i, item := range items {
			selected[i] = object{}
			for column := range strings.SplitSeq(columns, ",") {
				if value := lookUp(item, column); value != nil {
					setField(selected[i], column, value)
				}
			}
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

// compareValues orders numbers by their value, after everything else, which it orders as text.
func compareValues(a, b any) int {
	number := func(v any) float64 {
		_, isText := v.(string)
		if n, err := strconv.ParseFloat(fmt.Sprint(v), 64); err == nil && !isText {
			return n
		}
		return math.Inf(-1)
	}
	return cmp.Or(cmp.Compare(number(a), number(b)), cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)))
}
