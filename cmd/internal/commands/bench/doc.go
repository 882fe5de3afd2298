// Package bench is `conclave bench`: it measures on this machine what a token, or a whole cluster, costs beside the bare libraries, in one run, so that
// the ratios mean something though the machine is busy. It uses tokens and clusters made for it alone and no node's keys.
package bench
