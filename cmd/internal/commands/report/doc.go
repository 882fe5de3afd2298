// Package report is conclave report: what auditors ask, answered from the cluster's API. It has the inventory of keys, the plan to move them to
// post-quantum algorithms, the review of access, the calendar, and the table of strengths that these and other reports
// judge algorithms by.
//
// Invariants
//
//   - It only reads. The plan is a text for somebody else to carry out.
//   - It decides no right: who may do what is the cluster's answer.
//   - Every report ends with what it could not see. A gap is never shown as "none" or "never".
//   - No strength and no date of a standard is in the code: they are in strengths.json, which a flag replaces.
package report
