package coordination

import (
	"fmt"
	"sync"
	"testing"

	"nekoq/client"
	"nekoq/services/testkit/virtual"
)

// The server validates and submits a change again if its item was modified concurrently. The first
// attempt's rejection must not be returned as the result of the second.
func TestConcurrentChangesOfAnItemAllSucceed(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		schema := portSchema
		for i := range 100 {
			path := fmt.Sprintf("default/app/k%d.json", i)
			f.publish(path, `{"port":1}`)
			var wg sync.WaitGroup
			for what, change := range map[string]func() error{
				"schema": func() error {
					_, err := f.conf.Settings(f.ctx, client.ConfSettings{Address: at(path), Schema: &schema})
					return err
				},
				"content": func() error { _, err := f.tryPublish(path, `{"port":4}`); return err },
				"rollback": func() error {
					_, err := f.conf.Rollback(f.ctx, client.ConfRollback{Address: at(path), Number: 1})
					return err
				},
				"description": func() error {
					_, err := f.conf.Settings(f.ctx, client.ConfSettings{Address: at(path), Description: &path})
					return err
				},
			} {
				wg.Go(func() {
					if err := change(); err != nil {
						t.Errorf("%s of %s: %v", what, path, err)
					}
				})
			}
			wg.Wait()
		}
	})
}
