"""Puts the figures of writes into docs/performance.md, between two marks, and the other results into a report."""

BEGIN, END = "<!-- measured: written by scripts/measure -->", "<!-- measured: end -->"


def table(headings, rows):
    lines = [f"| {' | '.join(headings)} |", f"|{'---|' * len(headings)}"]
    return "\n".join(lines + [f"| {' | '.join(row)} |" for row in rows]) + "\n"


def ratio(a, b):
    return f"{a / b:.2f}" if a and b else "–"


def measured_on(result):
    m = result["machine"]
    return f"This was measured at commit `{m['commit']}`, on {m['cores']} cores of an {m['processor']}.\n"


def three_section(name, found):
    one, three = found["one"], found["three"]
    graphs = found["three_graphs_ratio"]
    rows = []
    for label, side in (("1 node, replication 1", one), ("3 nodes, replication 3", three)):
        i, s = side["ingest"], side["search"]
        rows.append([
            label, f"{i['seconds']:.1f} s", f"{i['settled_seconds']:.1f} s", f"{i['cpu_seconds']:.1f} s",
            f"{s['recall']:.4f}", f"{s['cpu_ms']:.3f}", f"{s['per_second']:.0f}",
        ])
    headings = ["cluster", "acknowledged and findable", "in all graphs", "CPU of the ingest", "recall@10", "CPU ms"]
    bare, eights = found["bare_insert_cpu_seconds"], found["bare_insert_i8_cpu_seconds"]
    share = ""
    if graphs:
        share = f" (in the graph library alone, three graphs with a third of the vectors each: {graphs:.2f} × one graph's)"
    return (
        f"### Three nodes and the cost of writing: {name}\n\n" + table([*headings, "queries/s"], rows)
        + f"\nWith three nodes, a query costs {ratio(three['search']['cpu_ms'], one['search']['cpu_ms'])} × one node's "
        f"CPU time{share}. The library alone, usearch with f16 and the same M and efConstruction, inserts the same vectors in "
        f"{bare:.1f} s of CPU time. The ingest with replication 3 costs "
        f"{ratio(three['ingest']['cpu_seconds'], 3 * bare)} × three such insertions, and with replication 1 "
        f"{ratio(one['ingest']['cpu_seconds'], bare)} × one. (The library's own i8 needs {eights:.1f} s, but its recall "
        f"is too low; compared with that, the factors are {ratio(three['ingest']['cpu_seconds'], 3 * eights)} and "
        f"{ratio(one['ingest']['cpu_seconds'], eights)}.)\n"
    )


def proposals_section(found):
    return (
        f"## Writes\n\nThree nodes acknowledge a single embedding in {found['lone_p50_ms']:.1f} ms (median), where a sync of the disk "
        f"takes {found['fsync_ms']:.2f} ms.\n{found['writers']} writers, each with one at a time, store {found['per_second']:,.0f} a second.\n"
    )


def pictures_section(found):
    """One row per device and batch size, or an empty row if the device is missing."""
    rows = []
    for device in ("cpu", "cuda"):
        for b in found[device] or []:
            rows.append([
                device, str(b["most"]), f"{b['pictures_per_run']:.1f}", f"{b['pictures_per_second']:.0f}", f"{b['decode_ms']:.1f}", f"{b['run_ms']:.1f}",
                f"{b['runs_alone_per_second']:.0f}", ratio(b["pictures_per_second"], b["runs_alone_per_second"]),
            ])
        if not found[device]:
            rows.append([f"{device}: not available", *["–"] * 7])
    headings = ["device", "largest batch", "average batch", "pictures/s", "decoding, ms", "inference, ms"]
    headings += ["pictures/s of inference alone", "share of that"]
    rates = sorted(r["indexed_per_second"] / r["bare_per_second"] for r in found["omma"])
    index = ""
    if rates:
        index = f"\n`omma index` stores the same pictures at {rates[len(rates) // 2]:.2f} of the encoder's rate "
        index += f"(median of {len(rates)} rounds).\n"
    return (
        "### Pictures\n\nThe encoder alone, with the built-in model and JPEGs of 640 x 480. On a CPU, decoding and "
        "inference share the cores, and no inference waits for a fuller batch.\n\n" + table(headings, rows) + index
    )


def benches_section(found):
    """The time per image, query or entry."""
    def time_of(bench):
        each = bench["nanoseconds"] / bench["elements"]
        unit, size = next((u, s) for u, s in (("ms", 1e6), ("µs", 1e3), ("ns", 1)) if each >= s or s == 1)
        return f"{each / size:.3g} {unit}"

    rows = [[name, time_of(bench), str(bench["elements"])] for name, bench in found.items()]
    text = "### Single components\n\nMedians of `cargo bench`, per image, query or entry.\n\n"
    return text + table(["benchmark", "time", "batch"], rows)


def three_sections(found):
    return "\n".join(three_section(*dataset) for dataset in found.items())


def sections(results, **writers):
    measured = [(section, results[part]) for part, section in writers.items() if part in results]
    return "\n".join(f"{section(result['found'])}\n{measured_on(result)}" for section, result in measured)


def write(results, path, report):
    """Replaces the text between the marks in `path`, or appends them with the text. What only developers need goes to `report`."""
    report.write_text(sections(results, three=three_sections, pictures=pictures_section, benches=benches_section))
    text = path.read_text() if path.exists() else "# Performance\n"
    before, _, rest = text.partition(BEGIN)
    after = rest.partition(END)[2]
    body = sections(results, proposals=proposals_section)
    path.write_text(f"{before.rstrip()}\n\n{BEGIN}\n\n{body}\n{END}\n\n{after.lstrip()}")
