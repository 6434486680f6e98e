/** The part of the job table's snapshot that has its tenants, limits and usage. */

import type { ByteReader, ByteWriter } from '../../../protocols/envelope/bytes/bytes.ts'
import * as f from '../../../protocols/envelope/control/fields.ts'
import { pack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { readMap } from '../../../protocols/paged-groups/fields.ts'
import { EACH_TENANT, MAX_TEXT_BYTES } from '../../../protocols/replicated-jobs/constants.ts'
import { binaryAmounts, CALL_AMOUNTS, DECIMAL, ESTIMATE, LIMIT } from '../../../protocols/replicated-jobs/limits.ts'
import type { JobTable } from '../core/job-table.ts'
import { scopeKey, selectorIn } from '../core/limit-table.ts'
import { RateWindow } from '../core/rate-window.ts'
import { NONE } from '../core/rows.ts'

const AMOUNTS = binaryAmounts()
/** What version 4 adds to an estimate in flight. */
const GRANT = f.map({ guesses: ESTIMATE.guesses, provider: ESTIMATE.provider, reported: f.optional(CALL_AMOUNTS) })

/** `positions` has each row's position in the snapshot. */
export function writeLimits(out: ByteWriter, table: JobTable, positions: Int32Array): void {
  const { limits, usage, rivals } = table
  const { started, deadlines } = rivals
  writeTenants(out, table, positions)
  out.number(started.size)
  for (const row of started) out.number(positions[row]!)
  out.number(deadlines.size)
  for (const [row, time] of deadlines) out.number(positions[row]!).number(time)
  for (const totals of [usage.own, usage.total, usage.budgets]) {
    out.number(totals.size)
    for (const [row, amounts] of totals) AMOUNTS.write(out.number(positions[row]!), [...amounts])
  }
  out.number(usage.estimates.size)
  for (const [row, estimates] of usage.estimates) {
    out.number(positions[row]!).number(estimates.size)
    for (const { key, nonce, at, attempt, uses, ...more } of estimates.values()) {
      AMOUNTS.write(out.text(key).number(nonce).number(at).number(attempt), uses)
      out.bytes(pack(GRANT.encode(more)))
    }
  }
  out.number(limits.scopes.size)
  for (const scope of limits.scopes.values()) {
    out.number(scope.limits.size)
    for (const limit of scope.limits.values()) out.bytes(pack(LIMIT.encode(limit)))
    out.number(scope.sweepAt).number(scope.windows.size)
    for (const [tenant, { entries }] of scope.windows) {
      out.text(tenant).number(entries.length)
      for (const [time, amount] of entries) DECIMAL.write(out.number(time), amount)
    }
  }
  out.number(limits.holds.all.size)
  for (const hold of limits.holds.all.values()) {
    out.text(scopeKey(hold)).number(hold.until)
    out.text(hold.provider).text(hold.tenant).number(hold.since).number(hold.probeAt).number(hold.jobs.length)
    for (const { row, sequence, until } of hold.jobs)
      out
        .number(table.rows.sequence[row] === sequence ? positions[row]! : 0)
        .number(sequence)
        .number(until)
  }
  writeSpending(out, table)
}

function writeSpending(out: ByteWriter, { limits, spending }: JobTable): void {
  out.number(limits.holds.streaks.size)
  for (const [key, tenants] of limits.holds.streaks) {
    out.text(key).number(tenants.length)
    for (const tenant of tenants) out.text(tenant)
  }
  for (const map of [spending.serials, spending.takeovers]) {
    out.number(map.size)
    for (const [key, value] of map) out.number(key).number(value)
  }
  out.number(spending.reports.types.size)
  for (const [key, stems] of spending.reports.types) {
    out.text(key).number(stems.size)
    for (const [stem, amounts] of stems) AMOUNTS.write(out.text(stem), amounts)
  }
}

/** For each job with a tenant: its distance from the last such job, and its tenant as for an owner. 0 ends the list. */
function writeTenants(out: ByteWriter, table: JobTable, positions: Int32Array): void {
  const { tenant, newer, oldest } = table.rows
  const known = new Map<number, number>()
  for (let row = oldest, last = -1; row !== NONE; row = newer[row]!) {
    if (tenant[row] === 0) continue
    const position = known.get(tenant[row]!)
    out.number(positions[row]! - last).number(position ?? known.size)
    last = positions[row]!
    if (position !== undefined) continue
    known.set(tenant[row]!, known.size)
    out.text(table.tenantOf(row))
  }
  out.number(0)
}

export function readLimits(input: ByteReader, table: JobTable): void {
  const { rows, tenants, limits, usage, rivals, spending } = table
  const { started, deadlines } = rivals
  const times = <T>(read: () => T, least = 0): T[] => Array.from({ length: input.number(input.left, least) }, read)
  const row = (): number => input.number(rows.size - 1)
  const text = (): string => input.text(2 * MAX_TEXT_BYTES)
  const names: string[] = []
  for (let at = -1, gap = input.number(rows.size); gap > 0; gap = input.number(rows.size - 1 - at))
    rows.tenant[(at += gap)] = tenants.retain((names[input.number(names.length)] ??= input.text(MAX_TEXT_BYTES, 1)))
  times(() => started.add(row()))
  times(() => deadlines.set(row(), input.number()))
  for (const totals of [usage.own, usage.total, usage.budgets])
    times(() => totals.set(row(), new Map(AMOUNTS.read(input))))
  times(() => {
    const at = row()
    times(() =>
      usage.grant(at, {
        key: text(),
        nonce: input.number(),
        at: input.number(),
        attempt: input.number(),
        uses: AMOUNTS.read(input),
        ...(table.version > 3 && f.parse(GRANT, readMap(input), 'estimate'))
      })
    )
  })
  times(() => {
    const declared = times(() => f.parse(LIMIT, readMap(input), 'limit'), 1)
    if (declared.some(({ settings }) => settings === undefined)) throw new RangeError('a limit has no settings')
    for (const limit of declared) limits.put(limit)
    const scope = limits.scopes.get(scopeKey(declared[0]!))!
    scope.sweepAt = input.number()
    times(() => {
      const window = new RateWindow()
      scope.windows.set(text(), window)
      times(() => window.entries.push([input.number(), DECIMAL.read(input)]))
    })
  })
  times(() => {
    const { agent, resource } = selectorIn(text())
    const until = input.number()
    const unprobed = { agent, resource, until, provider: '', tenant: EACH_TENANT, since: 0, probeAt: until, jobs: [] }
    if (table.version < 4) return limits.holds.put(unprobed)
    const more = { provider: text(), tenant: text(), since: input.number(), probeAt: input.number() }
    const jobs = times(() => ({ row: input.number(rows.size), sequence: input.number(), until: input.number() }))
    limits.holds.put({ ...unprobed, ...more, jobs })
  })
  if (table.version < 4) return
  times(() => limits.holds.streaks.set(input.text(8 * MAX_TEXT_BYTES), times(text)))
  for (const map of [spending.serials, spending.takeovers]) times(() => map.set(input.number(), input.number()))
  times(() => spending.reports.types.set(text(), new Map(times(() => [text(), AMOUNTS.read(input)] as const))))
}
