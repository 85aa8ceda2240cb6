package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"
)

// A report is the result of a command. Its exported fields are the JSON output; the others are the Markdown.
type report struct {
	Setup      string   `json:"setup"`
	Results    any      `json:"results"`
	Violations []string `json:"violations,omitempty"`

	header      []string
	textColumns int // The columns after these are aligned right.
	rows        [][]string
	notes       []string
	image       string
	writeImage  func() error
}

func (r *report) addViolations(where string, o outcome) {
	for _, violation := range o.Violations {
		r.Violations = append(r.Violations, where+": "+violation)
	}
}

func (r *report) verdict() string {
	if len(r.Violations) > 0 {
		return fmt.Sprintf("**The check of writes and watch events failed %d times.**", len(r.Violations))
	}
	return "Every acknowledged write was applied exactly once, and a watch missed none."
}

func (r *report) markdown() string {
	var text strings.Builder
	row := func(cells []string) { fmt.Fprintf(&text, "| %s |\n", strings.Join(cells, " | ")) }
	row(r.header)
	fmt.Fprintf(&text, "|%s%s\n", strings.Repeat("---|", r.textColumns), strings.Repeat("---:|", len(r.header)-r.textColumns))
	for _, cells := range r.rows {
		row(cells)
	}
	fmt.Fprintf(&text, "\n%s\n%s\n", strings.Join(r.notes, "\n"), r.Setup)
	if r.image != "" {
		fmt.Fprintf(&text, "\n%s\n", r.image)
	}
	return text.String()
}

// publish prints the report and writes its files. Violations are an error, after all is written.
func (r *report) publish(section string, o *options) error {
	fmt.Print(r.markdown())
	var errs []error
	if r.writeImage != nil {
		errs = append(errs, r.writeImage())
	}
	if o.json != "" {
		text, err := json.MarshalIndent(r, "", "  ")
		if err == nil {
			err = os.WriteFile(o.json, append(text, '\n'), 0o644)
		}
		errs = append(errs, err)
	}
	if o.into != "" {
		page, err := withSection(o.into, section, r.markdown())
		if err == nil {
			err = os.WriteFile(o.into, []byte(page), 0o644)
		}
		errs = append(errs, err)
	}
	for _, violation := range r.Violations {
		errs = append(errs, errors.New(violation))
	}
	return errors.Join(errs...)
}

// withSection returns the text of a Markdown file with new content between a section's markers.
func withSection(file, section, content string) (string, error) {
	page, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	begin, end := "<!-- failover "+section+" -->\n", "<!-- end -->"
	before, rest, _ := strings.Cut(string(page), begin)
	_, after, found := strings.Cut(rest, end)
	if !found {
		return "", fmt.Errorf("%s has no section between the lines %s and %s", file, strings.TrimSpace(begin), end)
	}
	return before + begin + content + end + after, nil
}

// describeSetup names the programs and the machine.
func describeSetup(o *options) (string, error) {
	var parts []string
	for _, s := range o.stores() {
		output, err := command(s.program, "--version").Output()
		if err != nil {
			return "", fmt.Errorf("cannot run %s: %w", s.program, err)
		}
		line, _, _ := strings.Cut(string(output), "\n")
		part := strings.Replace(line, " Version:", "", 1)
		if s.name == synodName {
			part += " with `" + strings.Join(append([]string{"--protocol=" + s.protocol}, s.flags...), " ") + "`"
		}
		parts = append(parts, part)
	}
	return fmt.Sprintf("Measured on %s: %s; %d members and their clients on one machine with %d cores, mutual TLS.",
		time.Now().Format("2 January 2006"), strings.Join(parts, ", "), o.members, runtime.NumCPU()), nil
}

// count formats a number with thousands separators.
func count(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", count(n/1000), n%1000)
}

func millis(value float64) string { return count(int(math.Round(value))) + " ms" }

func seconds(d time.Duration) string {
	if d > time.Minute && d%time.Minute == 0 {
		return fmt.Sprintf("%d minutes", d/time.Minute)
	}
	return fmt.Sprintf("%g s", d.Seconds())
}
