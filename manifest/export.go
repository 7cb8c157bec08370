package manifest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"nekoq/manifest/api"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/operation"
)

func (s *Service) export(ctx context.Context, req *api.ExportManifestRequest) (*api.ExportedManifest, error) {
	out := &api.ExportedManifest{}
	lists := maps.Collect(out.Manifest.Lists())
	for _, name := range req.Lists {
		if _, known := lists[name]; !known {
			return nil, errs.Invalid("lists", name, "one of "+strings.Join(slices.Sorted(maps.Keys(lists)), ", "))
		}
	}

	size := 0
	return out, s.inDraft(ctx, func(d *draft) error {
		for _, k := range kinds {
			if len(req.Lists) > 0 && !slices.Contains(req.Lists, k.list) {
				continue
			}
			found, err := d.read(k)
			if err != nil {
				return err
			}
			if found.incomplete != "" {
				out.Notes = append(out.Notes, k.list+": "+found.incomplete)
			}

			omitted := map[string]int{}
			for _, name := range slices.Sorted(maps.Keys(found.objects)) {
				o := found.objects[name]
				if o.implicit || o.foreign != "" {
					omitted[when(!o.implicit, o.foreign)]++
					continue
				}
				if err := cmp.Or(o.complete(), ctx.Err()); err != nil {
					return err
				}
				if size += len(fielddiff.Text(o.item)); size > api.MaxBytes {
					return operation.ResponseTooLarge(api.MaxBytes, "export fewer lists at a time")
				}
				if o.lacks != "" {
					out.Notes = append(out.Notes, k.list+"/"+name+": left out "+o.lacks)
				}
				lists[k.list].Set(reflect.Append(lists[k.list], reflect.ValueOf(o.item).Elem()))
			}

			delete(omitted, "")
			for _, reason := range slices.Sorted(maps.Keys(omitted)) {
				out.Notes = append(out.Notes, fmt.Sprintf("%s: left out %d %s", k.list, omitted[reason], reason))
			}
		}
		return nil
	})
}
