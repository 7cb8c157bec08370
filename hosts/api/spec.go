package api

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"nekoq/internal/lazyregexp"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// Limits of apps.
const (
	MaxApps      = 1000
	KeptReleases = 20        // for each app
	MaxEnvBytes  = 128 << 10 // of an app's environment, with configuration inserted
)

var (
	platformPattern = lazyregexp.New(`^[a-z0-9]+/[a-z0-9]+$`)
	variablePattern = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_]*$`)
	userPattern     = lazyregexp.New(`^[A-Za-z0-9_][A-Za-z0-9_.@-]*$`)
	sizePattern     = lazyregexp.New(`^[0-9]+(\.[0-9]+)? ?(B|kB|[KMGT]i?B)?$`)

	// referencePattern matches an escaped dollar sign, or a reference up to its closing brace if it has one.
	referencePattern = lazyregexp.New(`\$\$|\$\{[^}]*\}?`)
	itemPattern      = lazyregexp.New(`^\$\{([A-Za-z0-9_.-]{1,128}/[A-Za-z0-9_.-]{1,256})\}$`)
)

// WithDefaults returns a copy in which unset fields have their defaults. It shares maps and lists with s.
func (s *AppSpec) WithDefaults() AppSpec {
	out := *s
	out.BeforeRelease = s.BeforeRelease.withDefaults()
	if s.Service != nil {
		service := *s.Service
		service.Check.Interval = cmp.Or(service.Check.Interval, operation.Duration(5*time.Second))
		service.Check.Timeout = cmp.Or(service.Check.Timeout, operation.Duration(2*time.Second))
		out.Service = &service
	}

	u := &out.Update
	u.Promote = cmp.Or(u.Promote, PromoteAuto)
	u.Batch = cmp.Or(u.Batch, "1")
	u.HealthyFor = cmp.Or(u.HealthyFor, operation.Duration(10*time.Second))
	u.Deadline = cmp.Or(u.Deadline, operation.Duration(5*time.Minute))
	return out
}

// Validate returns the first mistake in the definition. Unset fields count with their defaults.
func (s *AppSpec) Validate() error {
	full := s.WithDefaults()
	if err := checkNames("hosts", slices.Sorted(maps.Keys(full.Hosts))); err != nil {
		return err
	}
	if err := full.validatePackage(); err != nil {
		return err
	}

	if err := full.validateProcess(); err != nil {
		return err
	}
	if err := full.validateStop(); err != nil {
		return err
	}
	if err := full.validateEnv(); err != nil {
		return err
	}

	if err := full.validateService(); err != nil {
		return err
	}
	if err := full.validateRestart(); err != nil {
		return err
	}
	if err := full.validateUses(); err != nil {
		return err
	}
	if err := validateNames("handles", full.Handles); err != nil {
		return err
	}

	if err := full.Update.validate(); err != nil {
		return err
	}
	if err := full.validateHook(); err != nil {
		return err
	}
	return full.validateFiles()
}

func checkNames(field string, names []string) error {
	for _, name := range names {
		if err := CheckName(field, name); err != nil {
			return err
		}
	}
	return nil
}

func (s *AppSpec) validatePackage() error {
	for _, platform := range slices.Sorted(maps.Keys(s.Package)) {
		if platform != AnyPlatform && !platformPattern().MatchString(platform) {
			return errs.Invalid("package", platform, "a platform such as linux/amd64, or any")
		}
		if CheckHash("package", s.Package[platform]) != nil {
			return errs.Invalid("package."+platform, s.Package[platform], "the SHA-256 of an uploaded package, in lowercase hexadecimal")
		}
	}

	switch {
	case s.PackageFile == "":
		return nil
	case len(s.Package) == 0:
		return errs.Invalid("package_file", s.PackageFile, "none without package")
	}
	return checkReleasePath("package_file", s.PackageFile)
}

// checkReleasePath checks the path of a file in a release's directory. It allows one spelling for each file.
func checkReleasePath(field, name string) error {
	const maxNameBytes = 255
	isTooLong := func(part string) bool { return len(part) > maxNameBytes }
	if !fs.ValidPath(name) || name == "." || hasNUL(name) || slices.ContainsFunc(strings.Split(name, "/"), isTooLong) {
		return errs.Invalid(field, name,
			fmt.Sprintf(`a relative path inside the release, without "." or "..", and with at most %d bytes between slashes`, maxNameBytes))
	}
	return nil
}

func (s *AppSpec) validateProcess() error {
	if s.User != "" && !userPattern().MatchString(s.User) {
		return errs.Invalid("user", s.User, "the name of a user on the hosts")
	}
	if len(s.Command) == 0 {
		return s.validateSidecarOnly()
	}

	if err := s.validateCommand("command", s.Command); err != nil {
		return err
	}
	if slices.Contains(s.Handles, "command") {
		return errs.Invalid("handles", "command", "a message type other than the built-in command")
	}
	return nil
}

// validateCommand checks a program with its arguments, which must not be empty.
func (s *AppSpec) validateCommand(field string, command []string) error {
	program := command[0]
	if program == "" || slices.ContainsFunc(command, hasNUL) {
		return errs.Invalid(field, program, "a program and its arguments, without NUL bytes")
	}
	if clean := path.Clean(program); clean == ".." || strings.HasPrefix(clean, "../") {
		return errs.Invalid(field, program, "a path inside the package, or an absolute path")
	}
	if _, rendered := s.Files[path.Clean(program)]; rendered && !path.IsAbs(program) {
		return errs.Invalid(field, program, "an interpreter such as /bin/sh before it, because rendered files are not executable")
	}
	if !path.IsAbs(program) && len(s.Package) == 0 {
		return errs.Invalid(field, program, "an absolute path, because the app has no package")
	}
	if !path.IsAbs(program) && s.PackageFile != "" && path.Clean(program) != s.PackageFile {
		return errs.Invalid(field, program,
			fmt.Sprintf("an absolute path, or %q, the only file of the package; package_file renames it", s.PackageFile))
	}
	return nil
}

// validateSidecarOnly rejects the fields that would have no effect without a process.
func (s *AppSpec) validateSidecarOnly() error {
	hasRestart := s.Restart.Memory != "" || s.Restart.Unhealthy != 0 || len(s.Restart.OnChange) > 0
	switch {
	case len(s.Package) > 0 || len(s.Env) > 0 || len(s.Handles) > 0 || hasRestart:
		return errs.Invalid("command", "", "a program to run: package, env, restart and handles need one")
	case len(s.Uses) == 0:
		return errs.Invalid("command", "", "a program to run, or uses for an app that is only a sidecar")
	case s.Service != nil && s.Service.Port == 0:
		return errs.Invalid("service.port", 0, "the port of the program, because the agent does not start it")
	}
	return nil
}

func (s *AppSpec) validateEnv() error {
	for _, name := range slices.Sorted(maps.Keys(s.Env)) {
		if !variablePattern().MatchString(name) {
			return errs.Invalid("env", name, "a name of letters, digits and underscores that does not start with a digit")
		}
		if hasNUL(s.Env[name]) {
			return errs.Invalid("env", name, "a value without NUL bytes")
		}
		if s.agentSets(name) {
			return errs.Invalid("env", name, "another name, because the agent sets this variable for the app")
		}
	}
	_, err := s.ExpandEnv(func(string) (string, error) { return "", nil })
	return err
}

// agentSets reports whether the agent gives the app a variable, which env cannot override.
func (s *AppSpec) agentSets(variable string) bool {
	switch variable {
	case "NEKOQ_APP", "NEKOQ_RELEASE", "NEKOQ_HOST", "NEKOQ_HOST_ADDRESS", "NEKOQ_DATA_DIR", "NEKOQ_SUPERVISED":
		return true
	case "NEKOQ_PROCESSOR_SOCKET":
		return len(s.Handles) > 0
	case "PORT":
		return s.Service != nil
	}
	return slices.ContainsFunc(s.Uses, func(service string) bool { return urlVariable(service) == variable })
}

var separators = strings.NewReplacer("-", "_", ".", "_")

// urlVariable returns the variable for a service in uses.
func urlVariable(service string) string { return strings.ToUpper(separators.Replace(service)) + "_URL" }

func (s *AppSpec) validateService() error {
	if s.Service == nil {
		return nil
	}
	if port := s.Service.Port; port < 0 || port > math.MaxUint16 {
		return errs.Invalid("service.port", port, "1 to 65535, or none for a free port")
	}
	return s.validateCheck(s.Service.Check)
}

func (s *AppSpec) validateRestart() error {
	r := &s.Restart
	if size, err := ParseSize(r.Memory); r.Memory != "" && (err != nil || size < 1<<20) {
		return errs.Invalid("restart.memory", r.Memory, "a size of at least 1MiB, such as 512MiB or 2GiB")
	}
	if r.Unhealthy < 0 || r.Unhealthy > 1000 {
		return errs.Invalid("restart.unhealthy", r.Unhealthy, "1 to 1000 failed checks")
	}
	if r.Unhealthy > 0 && s.Service == nil {
		return errs.Invalid("restart.unhealthy", r.Unhealthy, "none without service, which defines the check")
	}
	for _, file := range r.OnChange {
		if !path.IsAbs(file) || hasNUL(file) {
			return errs.Invalid("restart.on_change", file, "an absolute path")
		}
		if strings.ContainsAny(file, "*?[") {
			return errs.Invalid("restart.on_change", file, "a file or directory, not a pattern with *, ? or [")
		}
	}
	return nil
}

func (s *AppSpec) validateUses() error {
	if err := validateNames("uses", s.Uses); err != nil {
		return err
	}

	services := map[string]string{} // by variable
	for _, service := range s.Uses {
		variable := urlVariable(service)
		if other, taken := services[variable]; taken {
			return errs.Invalid("uses", service, fmt.Sprintf("services with different variables; %s also gives %s", other, variable))
		}
		services[variable] = service
	}
	return nil
}

func validateNames(field string, names []string) error {
	for i, name := range names {
		if err := CheckName(field, name); err != nil {
			return err
		}
		if slices.Contains(names[:i], name) {
			return errs.Invalid(field, name, "each name once")
		}
	}
	return nil
}

func (u *UpdateSpec) validate() error {
	if u.Canary < 0 || u.Canary > MaxHosts {
		return errs.Invalid("update.canary", u.Canary, fmt.Sprintf("0 to %d hosts", MaxHosts))
	}
	if u.Promote != PromoteAuto && u.Promote != PromoteManual {
		return errs.Invalid("update.promote", u.Promote, "auto or manual")
	}
	if u.Promote == PromoteManual && u.Canary == 0 {
		return errs.Invalid("update.canary", 0, "at least 1 host if update.promote is manual")
	}
	if _, err := BatchSize("update.batch", u.Batch, 1); err != nil {
		return err
	}

	if err := checkDuration("update.healthy_for", u.HealthyFor, time.Millisecond, time.Hour); err != nil {
		return err
	}
	if err := checkDuration("update.deadline", u.Deadline, 100*time.Millisecond, 24*time.Hour); err != nil {
		return err
	}
	if u.Deadline <= u.HealthyFor {
		return errs.Invalid("update.deadline", u.Deadline.String(), "more than update.healthy_for, which is "+u.HealthyFor.String())
	}
	return nil
}

func checkDuration(field string, d operation.Duration, low, high time.Duration) error {
	if time.Duration(d) < low || time.Duration(d) > high {
		return errs.Invalid(field, d.String(), fmt.Sprintf("%v to %v", low, high))
	}
	return nil
}

func hasNUL(s string) bool { return strings.ContainsRune(s, 0) }

// ExpandEnv returns the environment with each $$ replaced by a dollar sign, and each ${GROUP/KEY}
// by what lookup returns for GROUP/KEY.
func (s *AppSpec) ExpandEnv(lookup func(item string) (string, error)) (map[string]string, error) {
	return expand("env", s.Env, MaxEnvBytes, func(ref Reference) (string, error) { return lookup(ref.Item) })
}

// Reference is a ${GROUP/KEY} in a variable or a file.
type Reference struct {
	Item       string // GROUP/KEY
	Name       string // of the variable or the file
	Start, End int    // its range in the template
}

// expand replaces the references in the templates of a field, each from its start. The result has at most limit bytes.
func expand(field string, templates map[string]string, limit int, lookup func(Reference) (string, error)) (map[string]string, error) {
	if len(templates) == 0 {
		return nil, nil
	}

	texts, size := make(map[string]string, len(templates)), 0
	for _, name := range slices.Sorted(maps.Keys(templates)) {
		template := templates[name]
		size += len(name) + len(template)

		var text strings.Builder
		copied := 0
		for _, match := range referencePattern().FindAllStringIndex(template, -1) {
			if size > 2*limit { // the references themselves take at most half
				break
			}
			value, err := valueOf(field, Reference{Name: name, Start: match[0], End: match[1]}, template, lookup)
			if err != nil {
				return nil, err
			}
			text.WriteString(template[copied:match[0]])
			text.WriteString(value)
			copied = match[1]
			size += len(value)
		}
		texts[name] = text.String() + template[copied:]
	}

	total := 0
	for name, value := range texts {
		total += len(name) + len(value)
	}
	if total > limit || size > 2*limit {
		return nil, errs.New(errs.TooLarge,
			"%s: exceeds %d bytes with its configuration inserted; let the app read large items itself", field, limit).
			With(errs.Detail{Field: field, Limit: strconv.Itoa(limit) + " bytes"})
	}
	return texts, nil
}

// valueOf returns what replaces a match of referencePattern.
func valueOf(field string, ref Reference, template string, lookup func(Reference) (string, error)) (string, error) {
	text := template[ref.Start:ref.End]
	if text == "$$" {
		return "$", nil
	}

	item := itemPattern().FindStringSubmatch(text)
	if item == nil {
		return "", errs.Invalid(field+"."+ref.Name, text, "${GROUP/KEY} for a configuration item, or $$ for a dollar sign")
	}
	ref.Item = item[1]
	return lookup(ref)
}

// ParseSize returns the number of bytes in a size such as 512MiB or 1.5GB.
func ParseSize(size string) (int64, error) {
	// The library would also read 1,5GB as 15 GB, and 512m, which means something else to each tool.
	if !sizePattern().MatchString(size) {
		return 0, errors.New("expected a size such as 512MiB or 2GB")
	}
	n, err := humanize.ParseBytes(size)
	if err != nil || n >= math.MaxInt64 {
		return 0, errors.New("the size is too large")
	}
	return int64(n), nil
}
