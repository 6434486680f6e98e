/** The part of the job table's snapshot that has its tenants, limits and usage. */

import type { ByteReader, ByteWriter } from '../../../protocols/envelope/bytes/bytes.ts'
import { parse } from '../../../protocols/envelope/control/fields.ts'
import { pack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { readMap } from '../../../protocols/paged-groups/fields.ts'
import { MAX_TEXT_BYTES } from '../../../protocols/replicated-jobs/constants.ts'
import { binaryAmounts, DECIMAL, LIMIT } from '../../../protocols/replicated-jobs/limits.ts'
import type { JobTable } from '../core/job-table.ts'
import { scopeKey } from '../core/limit-table.ts'
import { RateWindow } from '../core/rate-window.ts'
import { NONE } from '../core/rows.ts'

const AMOUNTS = binaryAmounts()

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
    for (const { key, nonce, at, attempt, uses } of estimates.values())
      AMOUNTS.write(out.text(key).number(nonce).number(at).number(attempt), uses)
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
  out.number(limits.holds.size)
  for (const [key, until] of limits.holds) out.text(key).number(until)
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
  const { rows, tenants, limits, usage, rivals } = table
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
        uses: AMOUNTS.read(input)
      })
    )
  })
  times(() => {
    const declared = times(() => parse(LIMIT, readMap(input), 'limit'), 1)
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
  times(() => limits.holds.set(text(), input.number()))
}
