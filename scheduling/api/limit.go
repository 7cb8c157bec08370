package api

// Limit caps the number of concurrent runs across all jobs that list it in JobSpec.Limits. The limit
// named "all" applies to every job.
type Limit struct {
	Limit       string `json:"limit" maxBytes:"4096" doc:"Name of the concurrency limit. The name all applies to every run, and target:NAME to the runs for one host, topic or queue."`
	Most        int    `json:"most" minimum:"0" maximum:"1000000" doc:"Maximum concurrent runs. 0 blocks all runs."`
	Running     int    `json:"running,omitempty" readOnly:"true" doc:"Number of runs that currently count towards the limit."`
	Description string `json:"description,omitempty" maxBytes:"256" doc:"Free-text description. Maximum 256 bytes."`
	Changed
	New        bool    `json:"new,omitempty" in:"query" writeOnly:"true" doc:"Fail if the limit already exists."`
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" writeOnly:"true" doc:"Apply only if the limit is at this revision. 0 requires that there is none."`
}

// LimitList holds all concurrency limits.
type LimitList struct {
	Limits []Limit `json:"limits" doc:"Concurrency limits, sorted by name."`
}

// LimitRequest names a concurrency limit.
type LimitRequest struct {
	Limit string `json:"limit" maxBytes:"4096" doc:"Name of the concurrency limit."`
}
