package localswitch

import (
	"errors"
	"os"
	"sync"
)

const endpointsVariable = "NEKOQ_ENDPOINTS"

// redirection is a change of this process's environment.
type redirection struct {
	undo func() error
}

// redirect points the CLI and all SDKs to a server. The helpers of the Python and TypeScript SDKs set the same variables.
func redirect(endpoint, url string) (*redirection, error) {
	contexts, err := os.MkdirTemp("", "nekoq-contexts-")
	if err != nil {
		return nil, err
	}

	// An empty variable counts as unset. Unlike a removed one, it is not filled in from a .env file.
	variables := map[string]string{
		endpointsVariable: endpoint, "NEKOQ_URL": url,
		"NEKOQ_CONTEXT": "", "NEKOQ_CONTEXT_DIR": contexts,
		"NEKOQ_TOKEN": "", "NEKOQ_USER": "",
		"NEKOQ_CA": "", "NEKOQ_CERT": "", "NEKOQ_CERT_KEY": "",
	}

	previous := map[string]string{}
	for name, value := range variables {
		if old, wasSet := os.LookupEnv(name); wasSet {
			previous[name] = old
		}
		err = errors.Join(err, os.Setenv(name, value))
	}

	undo := sync.OnceValue(func() error {
		err := os.RemoveAll(contexts)
		for name := range variables {
			if old, wasSet := previous[name]; wasSet {
				err = errors.Join(err, os.Setenv(name, old))
			} else {
				err = errors.Join(err, os.Unsetenv(name))
			}
		}
		return err
	})
	return &redirection{undo}, err
}
