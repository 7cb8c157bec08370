package demo

import "nekoq/client"

// settings is the configuration item that the services listen to.
type settings struct {
	VisitsPerMinute       int    `yaml:"visits_per_minute"`
	PaymentFailurePercent int    `yaml:"payment_failure_percent"`
	PaymentLatencyMillis  int    `yaml:"payment_latency_ms"`
	ExportFormat          string `yaml:"export_format"`
}

const (
	configGroup = "shop"
	settingsKey = "settings.yaml"
)

// watchConfig keeps s.config and s.settings current. If the settings are deleted or invalid, the last valid ones stay.
func (s *service) watchConfig() (err error) {
	s.config, err = s.client.Conf().Subscribe(s.ctx, client.ConfSubscription{Group: configGroup, Client: s.instance})
	if err != nil {
		return err
	}

	s.settings, err = client.BindConf(s.config, settingsKey, func(now *settings) {
		s.logf(s.ctx, levelInfo, "Applied new settings: %+v", *now)
	})
	return err
}
