package manifest

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"nekoq/manifest/api"
	"nekoq/services/fielddiff"
	"nekoq/services/operation"
)

func (s *Service) export(ctx context.Context, req *api.ExportManifestRequest) (*api.ExportedManifest, error) {
	x := newExporter()
	for _, name := range req.Lists {
		if err := checkListName("lists", name); err != nil {
			return nil, err
		}
	}

	err := s.inReadersDraft(ctx, func(d *draft) error {
		for _, k := range kinds {
			if len(req.Lists) > 0 && !slices.Contains(req.Lists, k.list) {
				continue
			}
			found, err := d.read(k)
			if err != nil {
				return err
			}
			if err := x.addList(ctx, k.list, found); err != nil {
				return err
			}
		}
		if len(req.Lists) == 0 {
			x.noteUnlisted(d)
		}
		return nil
	})
	return x.out, err
}

// exporter builds the response of an export.
type exporter struct {
	out   *api.ExportedManifest
	lists map[string]reflect.Value // those of out, by name
	size  int                      // of the items, as JSON
}

func newExporter() *exporter {
	out := &api.ExportedManifest{}
	return &exporter{out: out, lists: maps.Collect(out.Manifest.Lists())}
}

// addList adds the objects that items can describe, and notes what it leaves out.
func (x *exporter) addList(ctx context.Context, list string, found listing) error {
	if found.incomplete != "" {
		x.notef("%s: %s", list, found.incomplete)
	}

	foreign := map[string]int{}    // by reason
	omitted := map[string]uint64{} // by what it is
	for _, name := range found.names() {
		o := found.objects[name]
		if o.foreign != "" && !o.implicit {
			foreign[o.foreign]++
			continue
		}
		for _, part := range o.omits {
			omitted[part.what] += part.amount
		}
		if o.implicit {
			continue
		}

		if err := x.addItem(ctx, x.lists[list], o); err != nil {
			return err
		}
		omitted["the values of secrets"] += uint64(countHidden(o.item))
		if o.lacks != "" {
			x.notef("%s/%s: left out %s", list, name, o.lacks)
		}
	}

	for _, reason := range slices.Sorted(maps.Keys(foreign)) {
		x.notef("%s: left out %d %s", list, foreign[reason], reason)
	}
	if text := describeOmitted(omitted); text != "" {
		x.notef("%s: left out %s", list, text)
	}
	return nil
}

func (x *exporter) addItem(ctx context.Context, items reflect.Value, o *object) error {
	if err := o.complete(); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}

	x.size += len(fielddiff.Text(o.item))
	if x.size > api.MaxBytes {
		return operation.ResponseTooLarge(api.MaxBytes, "export fewer lists at a time")
	}
	items.Set(reflect.Append(items, reflect.ValueOf(o.item).Elem()))
	return nil
}

func (x *exporter) notef(format string, args ...any) {
	x.out.Notes = append(x.out.Notes, fmt.Sprintf(format, args...))
}
