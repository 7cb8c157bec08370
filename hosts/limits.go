package hosts

import (
	"context"

	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/internal/share"
	"nekoq/services/console"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// limitRules returns the warnings for the limits that teams share.
func (s *Service) limitRules() (rules []console.Rule) {
	hosts, apps := console.Link("hosts", ""), console.Link("hosts/apps", "")
	for _, limit := range []console.SharedLimit{{
		Name: "hosts.max_package_total_bytes", Items: "sizes of packages", Usage: s.usageOf(s.packageBytes), Link: apps,
		Remedy: "Delete unused packages or apps, or raise hosts.max_package_total_bytes",
	}, {
		Name: "maximum of packages", Items: "packages", Usage: s.usageOf(s.packageCount), Link: apps,
		Remedy: "Delete unused packages or apps",
	}, {
		Name: "maximum of apps", Items: "apps", Usage: s.usageOf(appCount), Link: apps,
		Remedy: "Delete apps that are no longer needed",
	}, {
		Name: "maximum of hosts", Items: "hosts", Usage: s.usageOf(hostCount), Link: hosts,
		Remedy: "Remove hosts that no longer exist, or attach a child cluster",
	}, {
		Name: "maximum of enrolment tokens", Items: "valid enrolment tokens", Usage: s.usageOf(s.inviteCount), Link: hosts,
		Remedy: "Revoke some, and use one token for many hosts",
	}, {
		Name: "maximum of results", Items: "results of commands", Usage: s.usageOf(resultCount), Link: hosts,
		Remedy: "Cancel the commands that wait for offline hosts",
	}} {
		rules = append(rules, limit.Rule())
	}
	return rules
}

// measure returns the usage of one limit.
type measure func(r state.Reader, levels table.Levels) (share.Usage, error)

// usageOf applies a measure to this node's state. A state that cannot be read gives no warning.
func (s *Service) usageOf(m measure) func(context.Context) share.Usage {
	return func(ctx context.Context) share.Usage {
		usage, err := platform.Fetch(ctx, &s.platform, replica.Stale, func(view *state.View) (share.Usage, error) {
			return m(view, s.platform.Areas().Levels)
		})
		if err != nil {
			return share.Usage{}
		}
		return usage
	}
}

func (s *Service) packageBytes(r state.Reader, levels table.Levels) (share.Usage, error) {
	_, bytes, err := table.TallyPackages(r, levels, s.cfg.MaxPackageTotalBytes)
	return bytes.Usage(), err
}

func (s *Service) packageCount(r state.Reader, levels table.Levels) (share.Usage, error) {
	rows, _, err := table.TallyPackages(r, levels, s.cfg.MaxPackageTotalBytes)
	return rows.Usage(), err
}

func appCount(r state.Reader, levels table.Levels) (share.Usage, error) {
	return table.TallyApps(r, levels).Usage(), nil
}

func hostCount(r state.Reader, levels table.Levels) (share.Usage, error) {
	hosts, err := table.TallyHosts(r, levels)
	return hosts.Usage(), err
}

func (s *Service) inviteCount(r state.Reader, levels table.Levels) (share.Usage, error) {
	valid, _, err := table.TallyInvites(r, levels, s.platform.Clock.Now().UnixNano())
	return valid.Usage(), err
}

func resultCount(r state.Reader, _ table.Levels) (share.Usage, error) {
	return table.ResultUsage(r), nil
}
