package jobfile

import (
	"bytes"
	"io"
	"os"
	"slices"
	"strings"

	"nekoq/scheduling/api"
	"nekoq/services/dirtree"
	"nekoq/services/errs"
	confapi "nekoq/warehouse/config/api"
	"nekoq/warehouse/config/bind"
	"nekoq/warehouse/config/format"
)

// Input holds the jobs that Read found.
type Input struct {
	Jobs    []Job
	Skipped []string // files in directories that are not job files

	filter  bind.Filter
	visited map[string]bool // by real path, because symlinks may lead to a file twice
}

// Read reads jobs from files, directories and, for "-", stdin. It fails if any path cannot be read or
// contains no job, or if a job is defined twice. filter may be nil.
func Read(paths []string, stdin io.Reader, filter bind.Filter) (*Input, error) {
	in := &Input{filter: filter, visited: map[string]bool{}}
	for _, path := range paths {
		var err error
		if path == "-" {
			err = in.readStdin(stdin)
		} else if info, statErr := os.Stat(path); statErr == nil && info.IsDir() {
			err = in.readDirectory(path)
		} else {
			_, err = in.readFile(path, false /* skipUnrelated */)
		}
		if err != nil {
			return nil, err
		}
	}
	return in, in.checkUniqueNames()
}

func readError(path string, err error) error {
	return errs.New(errs.InvalidArgument, "cannot read %s: %v", path, err).Wrap(err)
}

func (in *Input) readStdin(stdin io.Reader) error {
	const name = "standard input"
	b, err := format.ReadAll(stdin, format.MaxFileBytes)
	if err != nil {
		return readError(name, err)
	}
	jobs, err := Parse(name, b, in.filter)
	in.Jobs = append(in.Jobs, jobs...)
	return err
}

// readFile adds the jobs of a file and reports whether it is a job file. With skipUnrelated, a non-empty
// file that fails to parse is treated as another tool's settings, unless it mentions "target", a field
// that every job has.
func (in *Input) readFile(path string, skipUnrelated bool) (hasJobs bool, err error) {
	resolved, err := dirtree.RealPath(path)
	if err != nil { // for example a pipe from the shell
		resolved = path
	}
	if in.visited[resolved] {
		return true, nil
	}
	b, err := format.ReadFile(path, format.MaxFileBytes)
	if err != nil {
		return false, readError(path, err)
	}

	jobs, err := Parse(path, b, in.filter)
	if err != nil && skipUnrelated && len(b) > 0 && !bytes.Contains(b, []byte("target")) {
		return false, nil
	}
	in.Jobs, in.visited[resolved] = append(in.Jobs, jobs...), true
	return true, err
}

// readDirectory reads the job files below dir. Every YAML, JSON or TOML file must be a job file, unless
// it is hidden or in a hidden directory.
func (in *Input) readDirectory(dir string) error {
	files, err := dirtree.Files(dir, isToolMetadata)
	if err != nil {
		return readError(dir, err)
	}

	found := false
	for _, f := range files {
		isHidden := strings.Contains("/"+f.Name, "/.")
		hasJobs := slices.Contains([]string{confapi.YAML, confapi.JSON, confapi.TOML}, format.TypeOf(f.Name))
		if hasJobs && !f.Regular {
			return errs.New(errs.InvalidArgument, "%s is not a regular file", f.Path)
		}
		if hasJobs {
			if hasJobs, err = in.readFile(f.Path, isHidden); err != nil {
				return err
			}
		}
		found = found || hasJobs
		if !hasJobs {
			in.Skipped = append(in.Skipped, f.Path)
		}
	}
	if !found {
		return errs.New(errs.InvalidArgument, "%s contains no job: want files that end in .yaml, .yml, .json or .toml", dir)
	}
	return nil
}

// isToolMetadata reports whether name is a tool's internal file or directory, such as the versions behind
// a Kubernetes volume (..data), an editor's lock file or a repository's metadata.
func isToolMetadata(name string) bool {
	return strings.HasPrefix(name, "..") || strings.HasPrefix(name, ".#") || format.IsLitter(name) ||
		slices.Contains([]string{".git", ".github", ".hg", ".svn", ".idea", ".vscode", ".DS_Store", "__MACOSX"}, name)
}

func (in *Input) checkUniqueNames() error {
	seen := map[string]*Job{}
	for i := range in.Jobs {
		job := &in.Jobs[i]
		name := api.AreaOf(job.Area) + "/" + job.Name
		if first := seen[name]; first != nil {
			return errs.New(errs.InvalidArgument, "%s: line %d: name: duplicate job %s, first defined in %s, line %d",
				job.File, job.lines.Of("name"), name, first.File, first.lines.Of("name")).
				With(errs.Detail{Field: "name", Value: job.Name})
		}
		seen[name] = job
	}
	return nil
}
