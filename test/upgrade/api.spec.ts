import assert from 'node:assert/strict'
import { breakingChanges } from '../../scripts/upgrade/api-compare.ts'
import { type ApiSnapshot, snapshotApi } from '../../scripts/upgrade/api-snapshot.ts'
import { readFixture, writeFiles } from '../../scripts/upgrade/fixtures.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { ROOT } from '../kit/project.ts'

async function snapshotOf(lines: string[]): Promise<ApiSnapshot> {
  await using folder = await temporaryFolder()
  writeFiles(folder.path, { 'src/index.ts': btoa(lines.map((line) => `export ${line}`).join('\n')) })
  return await snapshotApi(folder.path)
}

/** A declaration before and after a change, and the problem to report, if any. */
const CHANGES = [
  ['class A { a = 1; #b = 2 }', 'class Renamed { a = 1; c = 3 }; export { Renamed as A }'],
  ['type B = "x" | "y"', 'type B = "x" | "y" | "z"'],
  ['function c(o: { a?: 1 }) {}', 'function c(options: { a?: 1; b?: 2 }, more = 1) {}'],
  ['type K = () => unknown', 'type K = () => any'],
  ['function l(o: { a: 1; run(): void }) {}', 'function l(o: { a: 1 }) {}'],
  ['function m(o: { a: 1; b: 2 }) {}', 'function m(o: { a: 1 }) {}', 'value m(parameter 1).b was removed'],
  ['const d = 1', 'const other = 1', 'value d was removed'],
  ['function e(a?: 1) {}', 'function e(a: 1) {}', 'value e(parameter 1) is now required'],
  ['function f(o: { a?: 1 }) {}', 'function f(o: { a?: 1; b: 2 }) {}', 'value f(parameter 1).b is now required'],
  ['type G = () => Promise<{ a: 1 }>', 'type G = () => Promise<{ b: 1 }>', 'type G().a was removed'],
  ['type H = "x" | "y"', 'type H = "x"', 'type H is no longer "y"'],
  ['type I = () => string', 'type I = () => string | undefined', 'type I() may now be undefined'],
  ['class J {}', 'type { J }; class J {}', 'value J was removed']
] as const

describe('the public API [slow]', () => {
  it('keeps every export of the release, with a compatible type', () => {
    assert.deepEqual(breakingChanges(readFixture('api'), snapshotApi(ROOT)), [])
  })

  it('is checked by a comparison that accepts additions and aliases and reports breaking changes', async () => {
    const before = await snapshotOf(CHANGES.map((change) => change[0]))
    const after = await snapshotOf(CHANGES.map((change) => change[1]))
    const expected = CHANGES.flatMap(([, , problem]) => (problem === undefined ? [] : [`src: ${problem}`]))
    assert.deepEqual(breakingChanges(before, after).sort(), expected.sort())
  })
})
