package schedule

import "time"

// PastYearsWarning returns the warning about a Quartz expression that has no time left, or "". Such an expression is not
// rejected, so that a file with an old job can still be applied. lang is as for Describe.
func PastYearsWarning(quartz, zone string, now time.Time, lang string) string {
	s, err := Parse(Spec{Quartz: quartz, Zone: zone})
	if err != nil {
		return ""
	}
	if _, ok := s.Next(now); ok {
		return ""
	}
	return newDescriber(lang).pick(
		"all times of the Quartz expression have passed, so the job is not scheduled any more; change its year, or delete the job",
		"Quartz 表达式的所有时间都已过去，任务不会再被调度；请修改年份或删除任务")
}
