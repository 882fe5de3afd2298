// Package health is the folder of the packages that judge whether a cluster needs attention. It has no code.
//
//	alert     the conditions that raise an alert, and their Prometheus rules
//	calendar  everything that ends on a date, and the alert that announces it
//	misuse    the attempts that raise an event, and who may see it
//	topology  the measured network between the nodes, and whether the settings fit it
package health
