# shellcheck shell=bash
# shellcheck disable=SC2154 # engine.sh sets python; scripts/up sets skep and example
# Applies $example for scripts/up. Source this after engine.sh.

# Prints the keys of a JSON plan, one per line.
plan_keys() { "$python" -c 'import json, sys; print("\n".join(one["key"] for one in json.load(sys.stdin)))'; }

# Succeeds if no change in a JSON plan deletes a machine's disk.
keeps_disks() {
  "$python" -c 'import json, sys
sys.exit(any(effect["disks"] for one in json.load(sys.stdin) if one["change"] != "unchanged" for effect in one["effects"]))'
}

# Applies the example if its plan has changes. Otherwise only waits for it.
apply_example() {
  local planned status=0
  planned=$("$skep" plan -f "$example" -o json) || status=$?
  case $status in
    0) await_example "$planned" ;;
    1)
      keeps_disks <<<"$planned" ||
        die "The server is running, but the example was not restored: that would delete machines and their disks." \
          "To see which, run 'skep plan -f $example'. To go ahead, run 'skep apply -f $example'."
      say "Example image: $("$skep" image example -o json | "$python" -c 'import json, sys; print(json.load(sys.stdin)["image"])')"
      "$skep" apply -f "$example" --wait
      ;;
    *) die "$example could not be planned; the reason is above." ;;
  esac
}

# An empty plan does not imply readiness: skep may still be replacing a dead machine.
await_example() {
  local keys
  mapfile -t keys < <(plan_keys <<<"$1")
  if "$skep" wait "${keys[@]}" --timeout 0 2>/dev/null; then
    say "Everything in $example is ready. Nothing to do."
    return
  fi
  say "$example is already applied. Waiting until it is ready:"
  "$skep" wait "${keys[@]}" || die "$example did not become ready; the reason is above."
  say "Everything in $example is ready."
}
