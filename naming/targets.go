package naming

import (
	"context"
	"net"
	"strings"

	"nekoq/naming/api"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
)

// labelPrefix is the prefix of target labels. Prometheus drops such labels unless they are relabeled.
const labelPrefix = "__meta_nekoq_"

// Targets lists instances as Prometheus scrape targets. It includes unhealthy instances, so that
// Prometheus notices that they are down.
func (s *Service) Targets(ctx context.Context, req *api.TargetsRequest) (*api.Targets, error) {
	if err := s.Ready(ctx); err != nil {
		return nil, err
	}
	if len(req.Services) > maxRegistrations {
		return nil, errs.Invalid("service", len(req.Services), "up to 1000 services")
	}

	var services []api.Service
	for _, name := range req.Services {
		services = append(services, api.Service{Name: name, Area: req.Area})
	}
	exact := len(services) == 0
	if exact {
		services, _ = s.list.allServices(req.Area)
	}

	out := &api.Targets{Groups: []api.TargetGroup{}}
	size := int64(0)
	for i := range services {
		if err := ctx.Err(); err != nil {
			return nil, errs.From(err)
		}
		query := api.QueryRequest{
			Service: services[i].Name,
			Filter:  api.Filter{Area: services[i].Area, Exact: exact, Tags: req.Tags, Disabled: true},
		}
		found, err := s.Query(ctx, &query)
		if err != nil {
			return nil, err
		}

		// Only a request that names services can make the response larger than the registry.
		n := memory.SizeOf(found)
		if size += n; !exact && size > operation.MaxResponseBytes {
			return nil, errTooManyServices
		}
		if err := memory.Reserve(ctx, int(n)); err != nil {
			return nil, err
		}

		for k := range found.Instances {
			in := &found.Instances[k]
			if port := scrapedPort(in, req.Port); port != 0 && len(in.Addresses) > 0 {
				out.Groups = append(out.Groups, api.TargetGroup{Targets: []string{net.JoinHostPort(in.Addresses[0], itoa(port))}, Labels: labelsOf(in)})
			}
		}
	}
	return out, nil
}

// scrapedPort returns the named port, or 0 if there is none. An empty name selects the port "metrics", or
// else the main port.
func scrapedPort(in *api.Instance, name string) int {
	for _, p := range in.Ports {
		if strings.EqualFold(p.Name, name) || (name == "" && strings.EqualFold(p.Name, "metrics")) {
			return p.Port
		}
	}
	if name != "" {
		return 0
	}
	return in.Port
}

func labelsOf(in *api.Instance) map[string]string {
	labels := map[string]string{
		"service": in.Service,
		"area":    in.Area,
		"id":      in.ID,
		"status":  in.Status,
		"version": in.Version,
		"zone":    in.Zone,
	}
	if len(in.Tags) > 0 {
		labels["tags"] = "," + strings.Join(in.Tags, ",") + "," // so that ,blue, matches one tag
	}
	for name, value := range in.Metadata {
		labels["metadata_"+labelName(name)] = value
	}

	out := make(map[string]string, len(labels))
	for name, value := range labels {
		if value != "" {
			out[labelPrefix+name] = value
		}
	}
	return out
}

// labelName replaces the characters that are invalid in a label name with underscores.
func labelName(name string) string {
	return strings.Map(func(r rune) rune {
		isLetter := ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z')
		isDigit := '0' <= r && r <= '9'
		if isLetter || isDigit {
			return r
		}
		return '_'
	}, name)
}
