package naming

import (
	"cmp"
	"context"
	"strings"

	"nekoq/naming/api"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
)

// Query returns the instances of a service. The response is shared and must not be modified.
func (s *Service) Query(ctx context.Context, req *api.QueryRequest) (*api.Instances, error) {
	if err := s.Ready(ctx); err != nil {
		return nil, err
	}
	s.subscribers.recordQuery(ctx, s, req)
	return s.cache.query(req.Service, &req.Filter)
}

var errTooManyServices = operation.ResponseTooLarge(operation.MaxResponseBytes, "query fewer services in one request")

// QueryMany returns the instances of several services.
func (s *Service) QueryMany(ctx context.Context, req *api.ManyRequest) (*api.Many, error) {
	if err := s.Ready(ctx); err != nil {
		return nil, err
	}
	if n := len(req.Services); n == 0 || n > maxRegistrations {
		return nil, errs.Invalid("services", n, "1 to 1000 services")
	}
	resp := &api.Many{Services: make([]api.Instances, len(req.Services))}
	size := int64(0)
	for i, service := range req.Services {
		if err := ctx.Err(); err != nil {
			return nil, errs.From(err)
		}
		instances, err := s.cache.query(service, &req.Filter)
		if err != nil {
			return nil, err
		}
		if size += memory.SizeOf(instances); size > operation.MaxResponseBytes {
			return nil, errTooManyServices
		}
		resp.Services[i] = *instances
	}
	return resp, nil
}

// maxHistory limits the changes in one History response.
const maxHistory = 100

// History returns the changes to a service's instances that this node has seen, newest first.
func (s *Service) History(_ context.Context, req *api.HistoryRequest) (*api.History, error) {
	if err := api.CheckService("service", req.Service); err != nil {
		return nil, err
	}
	changes := s.registry.History(cmp.Or(req.Area, rootArea), strings.ToLower(req.Service), req.ID, maxHistory)
	return &api.History{Changes: changes}, nil
}
