package manifest

import (
	"math"
	"slices"
	"unicode/utf8"

	"nekoq/manifest/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	traces "nekoq/traces/api"
	kv "nekoq/warehouse/api"
)

// nameOrAll names an item by a field that is empty for all keys or services.
func nameOrAll(text string) string {
	if text == "" {
		return `""`
	}
	return word(text)
}

var quotaKind = define(kindOf[*api.QuotaItem]{
	list: "quotas",
	name: func(q *api.QuotaItem) string { return nameOrAll(q.Prefix) },
	read: func(d *draft, add func(object)) error {
		return each(d, &kv.ListQuotas, &operation.Empty{}, func(q *kv.QuotaUse) { add(quotaObject(&q.Quota)) })
	},
	put: putQuota,
	remove: func(p *plan, q *api.QuotaItem, _ *object) error {
		return run(p, &kv.SetQuota, &kv.Quota{Prefix: q.Prefix})
	},
	loses: onlyDefinition, // a lower quota only rejects writes
})

func quotaObject(q *kv.Quota) object {
	limit := func(n uint64) int64 { return int64(min(n, math.MaxInt64)) }
	return object{
		item: &api.QuotaItem{
			Prefix:     q.Prefix,
			MaxBytes:   limit(q.MaxBytes),
			MaxKeys:    limit(q.MaxKeys),
			MaxWatches: limit(q.MaxWatches),
			WriteRate:  limit(q.WriteRate),
		},
		foreign: when(!utf8.ValidString(q.Prefix), "whose prefix is not UTF-8"),
	}
}

func putQuota(p *plan, q *api.QuotaItem, _ *object) error {
	limits := []int64{q.MaxBytes, q.MaxKeys, q.MaxWatches, q.WriteRate}
	if slices.Min(limits) < 0 {
		return errs.New(errs.InvalidArgument, "it has the negative limit %d; leave out a limit that is not wanted", slices.Min(limits))
	}
	if slices.Max(limits) == 0 { // the operation would delete the quota
		return errs.New(errs.InvalidArgument, "it has no limit; set max_bytes, max_keys, max_watches or write_rate, or remove the item")
	}

	return run(p, &kv.SetQuota, &kv.Quota{
		Prefix:     q.Prefix,
		MaxBytes:   uint64(q.MaxBytes),
		MaxKeys:    uint64(q.MaxKeys),
		MaxWatches: uint64(q.MaxWatches),
		WriteRate:  uint64(q.WriteRate),
	})
}

var samplingKind = define(kindOf[*api.SamplingItem]{
	list: "sampling",
	name: func(s *api.SamplingItem) string { return nameOrAll(s.Service) },
	read: readSampling,
	put: func(p *plan, s *api.SamplingItem, _ *object) error {
		if s.Rate == nil {
			return errs.Invalid("rate", "", "a number from 0 to 1")
		}
		return run(p, &traces.SetSampling, &traces.Sampling{SamplingRequest: traces.SamplingRequest{Service: s.Service}, Rate: *s.Rate})
	},
	remove: func(p *plan, s *api.SamplingItem, _ *object) error {
		return run(p, &traces.DeleteSampling, &traces.SamplingRequest{Service: s.Service})
	},
	loses: onlyDefinition,
})

func readSampling(d *draft, add func(object)) error {
	list, err := call(d, &traces.ListSampling, &operation.Empty{})
	if errs.Has(err, errs.Forbidden) {
		d.incomplete = hiddenByPermissions
		return nil
	} else if err != nil {
		return err
	}
	if list.Filtered {
		d.incomplete = hiddenByPermissions
	}

	add(object{item: &api.SamplingItem{Rate: &list.Default}, implicit: list.Default == 1})
	for _, s := range list.Services {
		add(object{item: &api.SamplingItem{Service: s.Service, Rate: &s.Rate}})
	}
	return nil
}
