// Package rest holds the HTTP forms of the requests that change the jobs of a selector. A script that builds JSON from
// unset variables sends empty fields, and each of them would widen the selection. The forms tell those from omitted ones.
//
// Only package server and tests import it.
package rest

import (
	"nekoq/scheduling/api"
	"nekoq/services/errs"
	"nekoq/services/httpapi"
)

// Forms returns the forms of the operations that pause and prune jobs.
func Forms() []httpapi.Form {
	return []httpapi.Form{
		httpapi.FormWith(&api.Pause, (*pauseRequest).convert, func(_ *pauseRequest, resp *api.Paused) *api.Paused { return resp }),
		httpapi.FormWith(&api.Apply, (*applyRequest).convert, func(_ *applyRequest, resp *api.Applied) *api.Applied { return resp }),
	}
}

// Choice is an [api.Choice] in which an omitted field is nil.
type Choice struct {
	Area   *string  `json:"area,omitempty" maxBytes:"128" doc:"Select only jobs in this area. Defaults to all areas."`
	Labels []string `json:"labels,omitempty" maxCount:"64" maxBytes:"512" doc:"Select only jobs with all of these labels, such as team=shop."`
	Prefix *string  `json:"prefix,omitempty" maxBytes:"1024" doc:"Select only jobs whose name has this prefix."`
}

// convert rejects an empty field. forAll tells how to select all jobs.
func (c *Choice) convert(forAll string) (choice api.Choice, err error) {
	if c.Labels != nil && len(c.Labels) == 0 {
		return choice, errs.Invalid("labels", "[]", "at least one label; "+forAll)
	}
	choice.Labels = c.Labels

	if choice.Area, err = notEmpty("area", c.Area, forAll); err != nil {
		return choice, err
	}
	choice.Prefix, err = notEmpty("prefix", c.Prefix, forAll)
	return choice, err
}

// notEmpty returns the value of a field, or "" if it was omitted.
func notEmpty(field string, value *string, forAll string) (string, error) {
	switch {
	case value == nil:
		return "", nil
	case *value == "":
		return "", errs.Invalid(field, "", "a value that is not empty; "+forAll)
	}
	return *value, nil
}

type pauseRequest struct {
	Choice
	Job    *string `json:"job,omitempty" maxBytes:"128" doc:"Select only this job, in area or else in the root area."`
	Below  bool    `json:"below,omitempty" doc:"With job: also select all downstream jobs, to pause or resume a whole dependency graph."`
	Paused bool    `json:"paused" doc:"Set to true to pause the jobs, or to false to resume them."`
}

func (r *pauseRequest) convert() (*api.PauseRequest, error) {
	const forAll = "leave the field out to match all jobs"
	job, err := notEmpty("job", r.Job, forAll)
	if err != nil {
		return nil, err
	}

	// Beside a job, an empty area is the root area, and selects no further job.
	given := r.Choice
	if job != "" && given.Area != nil && *given.Area == "" {
		given.Area = nil
	}
	choice, err := given.convert(forAll)
	return &api.PauseRequest{Choice: choice, Job: job, Below: r.Below, Paused: r.Paused}, err
}

type applyRequest struct {
	Jobs   []api.NamedSpec `json:"jobs" maxCount:"1000" doc:"Job definitions in any order. Maximum 1000."`
	Prune  *Choice         `json:"prune,omitempty" doc:"Delete the jobs that match this selector and are not in the request, up to 1000 per request."`
	All    bool            `json:"all,omitempty" doc:"Let a prune without fields select all jobs."`
	DryRun bool            `json:"dry_run,omitempty" doc:"Report the changes without applying them."`
}

func (r *applyRequest) convert() (*api.ApplyRequest, error) {
	const forAll = `"prune": {} with "all": true deletes all jobs that are not in the request`
	req := &api.ApplyRequest{Jobs: r.Jobs, DryRun: r.DryRun}
	if r.Prune == nil {
		if r.All {
			return nil, errs.Invalid("all", true, "prune as well; "+forAll)
		}
		return req, nil
	}

	choice, err := r.Prune.convert(forAll)
	if err != nil {
		return nil, err
	}
	if choice.Area == "" && choice.Prefix == "" && choice.Labels == nil && !r.All {
		return nil, errs.Invalid("prune", "{}", "an area, labels or a prefix; "+forAll)
	}

	req.Prune = &choice
	return req, nil
}
