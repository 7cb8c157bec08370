package traces

import (
	"context"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/traces/api"
	"nekoq/traces/internal/table"
)

// SetSampling sets the sampling rate of a service, or the default rate.
func (s *Service) SetSampling(ctx context.Context, r *api.Sampling) (*api.Sampling, error) {
	if !(r.Rate >= 0 && r.Rate <= 1) {
		return nil, errs.Invalid("rate", r.Rate, "a number from 0 to 1")
	}
	if r.Service != "" {
		if err := api.CheckService("service", r.Service); err != nil {
			return nil, err
		}
	}

	to := replica.CreateOnly(s.deps.Replica, r.New, table.RateRow(r.Service))
	_, err := replica.Submit(ctx, to, table.KindSet, record.Encode(&table.Rate{Service: r.Service, Rate: r.Rate}))
	return &api.Sampling{SamplingRequest: r.SamplingRequest, Rate: r.Rate}, err
}

// DeleteSampling removes a sampling rate. It is idempotent.
func (s *Service) DeleteSampling(ctx context.Context, r *api.SamplingRequest) (*operation.Empty, error) {
	_, err := replica.Submit(ctx, s.deps.Replica, table.KindDelete, record.Encode(&table.Ref{Service: r.Service}))
	return &operation.Empty{}, err
}

// ListSampling returns the rates that the caller may read.
func (s *Service) ListSampling(ctx context.Context, _ *operation.Empty) (*api.SamplingList, error) {
	view, _, err := s.deps.Replica.View(ctx, replica.Linearizable)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	list := &api.SamplingList{Services: []api.Sampling{}}
	if list.Default, err = table.Effective(view, ""); err != nil {
		return nil, err
	}

	all := api.ServiceResource("")
	sight := auth.SightOf(ctx, all.Service, all.Kind)
	return list, table.ScanServices(view, func(r *table.Rate) {
		if sight.Shows(r.Service) {
			list.Services = append(list.Services, api.Sampling{SamplingRequest: api.SamplingRequest{Service: r.Service}, Rate: r.Rate})
		}
	})
}

// Rate returns the sampling rate of a service from this node's copy, so it needs no leader.
func (s *Service) Rate(ctx context.Context, service string) (float64, error) {
	view, _, err := s.deps.Replica.View(ctx, replica.Stale)
	if err != nil {
		return 0, err
	}
	defer view.Release()
	return table.Effective(view, service)
}
