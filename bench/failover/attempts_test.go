package main

import (
	"strings"
	"testing"
)

func TestCheck(t *testing.T) {
	// The second put failed, so it may or may not have been applied.
	puts := attempts{10, 0, 12}
	for name, test := range map[string]struct {
		version int64
		events  []event
		want    string
	}{
		"failed put not applied": {2, []event{{0, 1, 10}, {2, 2, 12}}, ""},
		"failed put applied":     {3, []event{{0, 1, 10}, {1, 2, 11}, {2, 3, 12}}, ""},
		"too few versions":       {1, []event{{0, 1, 10}}, "version 1 after 3 puts"},
		"too many versions":      {4, nil, "version 4 after 3 puts"},
		"applied twice":          {3, []event{{0, 1, 10}, {0, 2, 11}, {2, 3, 12}}, "put 0 was applied twice"},
		"lost":                   {2, []event{{0, 1, 10}, {1, 2, 11}}, "put 2 was acknowledged at revision 12"},
		"gap in the watch":       {3, []event{{0, 1, 10}, {2, 3, 12}}, "version 3 after version 1"},
		"watch stays behind":     {2, []event{{0, 1, 10}}, "1 of 2 versions"},
		"unknown value":          {2, []event{{7, 1, 10}}, "nobody wrote"},
	} {
		err := puts.check(test.version, test.events)
		if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got %v, want %q", name, err, test.want)
		}
	}
}
