package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v4"

	"nekoq/client"
	"nekoq/scheduling/api"
	"nekoq/scheduling/crontab"
	"nekoq/services/errs"
	"nekoq/warehouse/config/format"
)

// jobsFile is what a file of jobs holds: several, or one alone.
type jobsFile struct {
	Jobs []api.NamedSpec `json:"jobs,omitempty"`
	api.NamedSpec
}

func (a *app) jobApply() *cobra.Command {
	var r api.ApplyRequest
	var prune api.Choice
	var files []string
	cmd := &cobra.Command{
		Use: "apply -f FILE", Short: "Bring jobs to what files say", Args: cobra.NoArgs,
		Long: `Bring jobs to what files say: all of them or none. A second time it changes nothing. Files are YAML, JSON or TOML and hold one job or a list named jobs. Of a
folder all such files are read, and - is the standard input.

With --prune jobs that the files don't name are deleted, among those that --area, --label and --begins choose.`,
		Example: `  nekoq job apply -f jobs.yaml --dry-run
  nekoq job apply -f jobs/ --prune --area shop`,
	}
	f := cmd.Flags()
	f.StringArrayVarP(&files, "file", "f", nil, "a file or a folder; may be repeated")
	f.BoolVar(&r.DryRun, "dry-run", false, "only tell what would change")
	doPrune := f.Bool("prune", false, "delete jobs that the files don't name")
	all := f.Bool("all", false, "with --prune: among all jobs")
	choiceFlags(f, &prune)
	_ = cmd.MarkFlagRequired("file")

	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, _ []string) error {
		for _, path := range files {
			jobs, err := a.readJobs(path)
			if err != nil {
				return err
			}
			r.Jobs = append(r.Jobs, jobs...)
		}

		if *doPrune {
			if isEmpty(&prune) && !*all {
				return errs.New(errs.InvalidArgument, "--prune would delete every job that the files don't name: choose some with --area, --label or --begins, or say --all")
			}
			r.Prune = &prune
		}
		return a.applyJobs(ctx, c, &r)
	})
	return cmd
}

// applyJobs sends jobs and shows what has changed.
func (a *app) applyJobs(ctx context.Context, c *client.Client, r *api.ApplyRequest) error {
	done, err := client.Call(ctx, c, &api.Apply, r)
	return a.answer(err, done, func(t *table) {
		verbs := map[string]string{"created": "created", "changed": "changed", "deleted": "deleted"}
		if r.DryRun {
			verbs = map[string]string{"created": "would create", "changed": "would change", "deleted": "would delete"}
		}
		counts := map[string]int{}
		for _, change := range done.Changes {
			counts[change.Action]++
			if change.Action == "unchanged" {
				continue
			}
			t.row(verbs[change.Action] + " " + joinJob(change.Area, change.Name))
			if change.Action == "changed" {
				showDiff(t, change.Diff)
			}
		}

		var sum []string
		for _, action := range []string{"created", "changed", "deleted", "unchanged"} {
			if n := counts[action]; n > 0 {
				sum = append(sum, fmt.Sprintf("%d %s", n, action))
			}
		}
		text := strings.Join(sum, ", ")
		if r.DryRun {
			text = "would be: " + text
		}
		t.row(text)
	})
}

// showDiff writes the changed lines of a definition.
func showDiff(t *table, lines []api.Line) {
	for _, line := range lines {
		switch line.Sign {
		case "added":
			t.text("  + " + printable([]byte(line.Text), 0) + "\n")
		case "removed":
			t.text("  - " + printable([]byte(line.Text), 0) + "\n")
		}
	}
}

// readJobs reads a file, a folder or the standard input.
func (a *app) readJobs(path string) (jobs []api.NamedSpec, err error) {
	info, err := os.Stat(path)
	if path == "-" || err == nil && !info.IsDir() || err != nil {
		text, err := a.readText("--file", path)
		if err != nil {
			return nil, err
		}
		return parseJobs(path, text)
	}

	var names []string
	err = filepath.WalkDir(path, func(name string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() && slices.Contains([]string{".yaml", ".yml", ".json", ".toml"}, filepath.Ext(name)) {
			names = append(names, name)
		}
		return err
	})
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "--file: %v", err).Wrap(err)
	}
	for _, name := range names {
		more, err := a.readJobs(name)
		if err != nil {
			return nil, err
		}
		jobs = append(jobs, more...)
	}
	return jobs, nil
}

// parseJobs reads the text of a file. JSON is YAML too.
func parseJobs(path string, text []byte) (jobs []api.NamedSpec, err error) {
	var documents []any
	if filepath.Ext(path) == ".toml" {
		var document any
		document, err = format.Parse("toml", text)
		documents = []any{document}
	} else {
		documents, err = loadYAML(text)
	}
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "%s: %v", path, err).Wrap(err)
	}

	for _, document := range documents {
		if document == nil {
			continue
		}
		file, err := decodeJobs(document)
		if err != nil {
			return nil, errs.New(errs.InvalidArgument, "%s: %v", path, err).Wrap(err)
		}
		jobs = append(jobs, file.Jobs...)
		if file.Name != "" {
			jobs = append(jobs, file.NamedSpec)
		}
	}
	if len(jobs) == 0 {
		return nil, errs.New(errs.InvalidArgument, "%s holds no job: want a list named jobs, or one job with its name", path)
	}
	return jobs, nil
}

func loadYAML(text []byte) (documents []any, err error) {
	loader, err := yaml.NewLoader(bytes.NewReader(text))
	for err == nil {
		var document any
		if err = loader.Load(&document); err == nil {
			documents = append(documents, document)
		}
	}
	if errors.Is(err, io.EOF) {
		return documents, nil
	}
	return nil, errors.New(strings.TrimPrefix(err.Error(), "yaml: "))
}

// decodeJobs refuses what no job has, so that a mistyped field is no silent default.
func decodeJobs(document any) (*jobsFile, error) {
	if list, alone := document.([]any); alone { // of jobs, without the word before it
		document = map[string]any{"jobs": list}
	}
	text, err := json.Marshal(document)
	if err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()

	file := &jobsFile{}
	err = decoder.Decode(file)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		help := ""
		if wrong.Type.String() == "string" {
			help = "; a text that looks like something else needs quotes"
		}
		field := strings.NewReplacer("NamedSpec.", "", "JobSpec.", "").Replace(wrong.Field)
		return nil, fmt.Errorf("%s: a %s can't stand here%s", field, wrong.Value, help)
	}
	if err != nil {
		return nil, errors.New(strings.TrimPrefix(err.Error(), "json: "))
	}
	return file, nil
}

// yamlOf writes a value as YAML, with the names and the order of its JSON.
func yamlOf(v any) (string, error) {
	text, err := json.Marshal(v)
	if err != nil {
		return "", err
	}
	var node yaml.Node
	if err := yaml.Unmarshal(text, &node); err != nil {
		return "", err
	}

	useBlocks(&node)
	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	if err := encoder.Encode(&node); err != nil {
		return "", err
	}
	return out.String(), encoder.Close()
}

// useBlocks takes the braces and quotes of JSON away where YAML needs none.
func useBlocks(node *yaml.Node) {
	node.Style = 0
	if strings.Contains(node.Value, "\n") {
		node.Style = yaml.LiteralStyle
	}
	for _, child := range node.Content {
		useBlocks(child)
	}
}

func (a *app) jobExport() *cobra.Command {
	r := api.ListJobsRequest{}
	cmd := &cobra.Command{
		Use: "export", Short: "Write jobs as a file for apply", Args: cobra.NoArgs,
		Long:    "Write jobs as a file that apply reads. Secrets are written as (hidden), which keeps them where the job is.",
		Example: "  nekoq job export --area shop > shop.yaml",
	}
	choiceFlags(cmd.Flags(), &r.Choice)

	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, _ []string) error {
		file := jobsFile{Jobs: []api.NamedSpec{}}
		for {
			page, err := client.Call(ctx, c, &api.ListJobs, &r)
			if err != nil {
				return err
			}

			for i := range page.Jobs {
				file.Jobs = append(file.Jobs, api.NamedSpec{Area: page.Jobs[i].Area, Name: page.Jobs[i].Name, JobSpec: page.Jobs[i].JobSpec})
			}
			if r.PageToken = page.NextPageToken; r.PageToken == "" {
				return a.writeJobs(file.Jobs)
			}
		}
	})
	return cmd
}

// writeJobs writes a file of jobs: YAML, or with -o json JSON.
func (a *app) writeJobs(jobs []api.NamedSpec) error {
	list := map[string]any{"jobs": jobs}
	if a.output == "json" {
		return a.emit(list, nil)
	}
	text, err := yamlOf(list)
	if err != nil {
		return err
	}
	_, err = io.WriteString(a.Stdout, text)
	return err
}

func (a *app) jobImport() *cobra.Command {
	var o crontab.Options
	var labels params
	var r api.ApplyRequest
	cmd := &cobra.Command{
		Use: "import CRONTAB", Short: "Make jobs of the lines of a crontab", Args: cobra.ExactArgs(1),
		Long: `Make jobs of the lines of a crontab. Their commands run where a worker gives them to a shell, on the machine that had the crontab:

  nekoq job work cron -- sh

With --print the jobs are written as a file for apply, and no server is asked.`,
		Example: "  crontab -l | nekoq job import - --zone Europe/Berlin --dry-run\n  nekoq job import /etc/crontab --user --print > jobs.yaml",
	}
	f := cmd.Flags()
	f.StringVar(&o.Area, "area", "", "area of the jobs")
	f.StringVar(&o.Queue, "queue", "cron", "queue of the worker")
	f.StringVar(&o.Zone, "zone", "", "time zone of the machine that had the crontab (default UTC)")
	f.BoolVar(&o.User, "user", false, "lines name a user before the command, as in /etc/crontab")
	f.VarP(&labels, "label", "l", "a label for all jobs; may be repeated")
	f.BoolVar(&r.DryRun, "dry-run", false, "only tell what would change")
	show := f.Bool("print", false, "write the jobs as a file in place of creating them")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		text, err := a.readText("CRONTAB", args[0])
		if err != nil {
			return err
		}
		o.Labels = labels
		jobs, left, err := crontab.Parse(string(text), o)
		if err != nil {
			return err
		}

		for _, line := range left {
			a.note("line %d is left out: %s", line.Line, line.Why)
		}
		if *show {
			return a.writeJobs(jobs)
		}
		r.Jobs = jobs
		return a.online(cmd, func(ctx context.Context, c *client.Client) error { return a.applyJobs(ctx, c, &r) })
	}
	return cmd
}
