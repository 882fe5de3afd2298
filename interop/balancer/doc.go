// Package balancer tests the manual's HAProxy configuration with hvac, boto3 and PyKMIP while nodes fail.
package balancer
