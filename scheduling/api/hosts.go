package api

import (
	"cmp"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

// HostsTarget runs a command, or sends a message to a processor, on enrolled hosts. It needs All, Names
// or Labels, and either Command or Type.
type HostsTarget struct {
	All    bool              `json:"all,omitempty" doc:"Select all hosts."`
	Names  []string          `json:"names,omitempty" maxCount:"5000" maxBytes:"63" doc:"Select these hosts."`
	Labels map[string]string `json:"labels,omitempty" maxCount:"64" maxKeyBytes:"63" maxBytes:"256" doc:"Select the hosts that have all of these labels."`
	Area   string            `json:"area,omitempty" maxBytes:"256" doc:"Select only hosts in this area or below it. Defaults to all areas."`
	Deep   bool              `json:"deep,omitempty" doc:"Also pass the command and the labels down to attached clusters."`

	Command string   `json:"command,omitempty" maxBytes:"63" doc:"Name of a command in the hosts' allow-lists."`
	Args    []string `json:"args,omitempty" maxCount:"256" maxBytes:"4096" maxTotalBytes:"65536" doc:"Arguments of the command; each is a template. No shell interprets them."`
	Type    string   `json:"type,omitempty" maxBytes:"63" doc:"Message type of a processor, in place of command."`
	Input   string   `json:"input,omitempty" maxBytes:"65536" doc:"Template of the processor's input. Defaults to the run's parameters as JSON."`

	Timeout   operation.Duration `json:"timeout,omitempty" doc:"Time limit on each host, 1s to 24h. Defaults to the job's timeout, within these bounds."`
	Expire    operation.Duration `json:"expire,omitempty" doc:"How long to wait for offline hosts, up to 72h. By default they fail at once."`
	Batch     string             `json:"batch,omitempty" maxBytes:"8" doc:"Hosts in each batch, such as 3 or 10%. By default all hosts run in parallel."`
	MaxFailed *int               `json:"max_failed,omitempty" doc:"Skip the remaining batches when more than this many hosts have not succeeded. Requires batch. By default all batches run."`

	BoundToRun *bool `json:"bound_to_run,omitempty" doc:"Whether the job's timeout and concurrency policy apply to the command on each host. If false, only the target's timeout ends the command, and the next run does not wait for it. If unset, an existing job keeps its value, and a new job gets true."`
}

// Name returns the command, or else the message type.
func (t *HostsTarget) Name() string { return cmp.Or(t.Command, t.Type) }

// needs returns the permissions required to use the target. They cover all hosts of the area, because the
// set of matching hosts changes over time.
func (t *HostsTarget) needs() []auth.Demand {
	hosts := auth.Resource{Service: "hosts", Kind: "host"}
	if t.Area != "" {
		hosts = hosts.StartingWith(t.Area + "/")
	}
	return []auth.Demand{
		{Action: auth.Write, Resource: auth.Resource{Service: "hosts", Kind: "command", Name: t.Name()}},
		{Action: auth.Write, Resource: hosts},
	}
}
