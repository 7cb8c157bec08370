package api

import (
	"cmp"
	"net/url"
	"time"

	"nekoq/internal/lazyregexp"
	"nekoq/services/errs"
)

var hostHeaderPattern = lazyregexp.New(`^([A-Za-z0-9_.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?$`)

func (s *AppSpec) validateCheck(check CheckSpec) error {
	switch path := cmp.Or(check.HTTP, check.HTTPS); {
	case check.HTTP != "" && check.HTTPS != "", path != "" && check.Command != nil:
		return errs.Invalid("service.check", path, "only one of http: PATH, https: PATH and command")
	case check.Host != "" && path == "":
		return errs.Invalid("service.check.host", check.Host, "none without http or https")
	case check.Host != "" && !hostHeaderPattern().MatchString(check.Host):
		return errs.Invalid("service.check.host", check.Host, "an ASCII host name with an optional port, such as shop.example.com")
	}

	if err := checkRequestPath("service.check.http", check.HTTP); err != nil {
		return err
	}
	if err := checkRequestPath("service.check.https", check.HTTPS); err != nil {
		return err
	}
	if err := s.validateCheckCommand(check.Command); err != nil {
		return err
	}
	if err := checkDuration("service.check.interval", check.Interval, 100*time.Millisecond, time.Hour); err != nil {
		return err
	}
	return checkDuration("service.check.timeout", check.Timeout, 100*time.Millisecond, time.Minute)
}

func checkRequestPath(field, path string) error {
	if _, err := url.ParseRequestURI(path); path != "" && (err != nil || path[0] != '/') {
		return errs.Invalid(field, path, "a path such as /health")
	}
	return nil
}

func (s *AppSpec) validateCheckCommand(command *[]string) error {
	switch {
	case command == nil:
		return nil
	case len(s.Command) == 0:
		return errs.Invalid("command", "", "a program to run: service.check.command needs one")
	case len(*command) == 0:
		return errs.Invalid("service.check.command", "", "a program and its arguments")
	}
	return s.validateCommand("service.check.command", *command)
}
