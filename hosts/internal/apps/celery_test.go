package apps

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
)

func TestWarningFindsCelery(t *testing.T) {
	for command, want := range map[string]string{
		"celery -A tasks worker":                           celeryWarning,
		"/srv/venv/bin/celery -A tasks worker -c 4":        celeryWarning,
		"venv/bin/celery -A tasks beat":                    celeryWarning,
		"/usr/bin/python3 -u -m celery -A tasks worker":    celeryWarning,
		"/usr/bin/python3 -mcelery -A tasks worker":        celeryWarning,
		"/usr/bin/python3 venv/bin/celery -A tasks worker": celeryWarning,
		"/usr/bin/env TZ=UTC celery -A tasks worker":       celeryWarning,
		"/usr/bin/uv run --frozen celery -A tasks worker":  celeryWarning,

		"":                                   "",
		"bin/shop --queue celery":            "",
		"bin/celery-exporter worker":         "",
		"/srv/celery/bin/shop worker":        "",
		"/usr/bin/python3 celery.py worker":  "",
		"/usr/bin/python3 -m shop.celery -c": "",
	} {
		assert.Equal(t, want, warningOf(&api.AppSpec{Command: strings.Fields(command)}), command)
	}
}

func TestWarningFindsCeleryInAScript(t *testing.T) {
	for script, want := range map[string]string{
		`celery -A tasks worker`:                            celeryWarning + execAdvice,
		`cd src&&exec "$VENV/bin/celery" -A tasks worker`:   celeryWarning + execAdvice,
		". venv/bin/activate\npython -m celery \\\n beat":   celeryWarning + execAdvice,
		"TZ=UTC celery \\\n -A tasks \\\n worker >log 2>&1": celeryWarning + execAdvice,

		`cd /srv/celery && exec bin/shop worker`: "",
		`exec bin/shop --queue celery`:           "",
	} {
		for _, option := range []string{"-c", "-lc"} {
			assert.Equal(t, want, warningOf(&api.AppSpec{Command: []string{"/bin/sh", option, script}}), script)
		}
	}
}

func TestAppThatRunsCeleryIsWarnedOfUntilItHasMainFirst(t *testing.T) {
	f := newFixture(t, "a")
	withCelery := func(s *api.AppSpec) { s.Command = []string{"/usr/bin/celery", "worker"} }

	applied, err := f.try(version("1", withCelery))
	require.NoError(t, err)
	require.Contains(t, applied.Warning, "stop.main_first")

	applied, err = f.try(version("1", withCelery, withMainFirst))
	require.NoError(t, err)
	require.Empty(t, applied.Warning)
}
