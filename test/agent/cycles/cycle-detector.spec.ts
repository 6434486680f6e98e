import assert from 'node:assert/strict'
import { pack } from '../../../protocols/overlay/pack.ts'
import { decodeReport } from '../../../protocols/waits/codec.ts'
import type { WaitingHandler, WaitReport } from '../../../protocols/waits/messages.ts'
import { CycleDetector } from '../../../src/agent/cycles/core/cycle-detector.ts'

/** The agent `from` runs on the node of the same name. Its only slot waits for the agent `to`. */
function nodeOf(from: string, to: string, sentAt?: number) {
  const detector = new CycleDetector(from)
  const wait = { agent: to, request: false, type: 0, id: 0, key: null, order: null, peer: null, instance: null }
  const runs = [{ id: from.charCodeAt(0), key: null, order: null, waits: [wait] }]
  const handler: WaitingHandler = {
    agent: from,
    instance: 'i',
    request: false,
    type: null,
    except: [],
    full: true,
    runs
  }
  const instancesOf = (peer: string) => [{ peer, instance: 'i' }]
  return (other: WaitReport | undefined, now = 0) => {
    const reports = new Map(other && [[to, other]])
    return detector.observe(
      { edges: [[from, to]], handlersOf: () => [handler], reports, instancesOf, sentAt: () => sentAt },
      now
    )
  }
}

describe('CycleDetector', () => {
  it('announces only agent names while they form no cycle', () => {
    assert.deepEqual(nodeOf('a', 'b')(undefined).report, { edges: [['a', 'b']], handlers: [], cycles: [], victims: [] })
  })

  it('does not warn on a report that its node never confirms', () => {
    const [a, b] = [nodeOf('a', 'b'), nodeOf('b', 'a')]
    const stale = b(a(undefined).report).report
    for (const now of [0, 60_000]) {
      const { report, warnings } = a(stale, now)
      assert.deepEqual([report.cycles.length, warnings], [1, []])
    }
  })

  it('warns on the lowest node, and again only after an hour without the cycle', () => {
    const [a, b] = [nodeOf('a', 'b'), nodeOf('b', 'a')]
    const confirmed = b(a(b(a(undefined).report).report).report)
    assert.deepEqual(confirmed.warnings, [])
    const counts = [0, 50, 100, 161].map((minutes) => a(confirmed.report, minutes * 60_000).warnings.length)
    assert.deepEqual(counts, [1, 0, 0, 1])
  })

  it('resolves the newest send on one node, which also warns', () => {
    for (const [atA, atB, expected] of [
      [1, 2, [0, 1]],
      [2, 1, [1, 0]],
      [1, 1, [1, 0]],
      [undefined, 1, [0, 1]]
    ] as const) {
      const [a, b] = [nodeOf('a', 'b', atA), nodeOf('b', 'a', atB)]
      const unconfirmed = a(b(a(undefined).report).report)
      assert.deepEqual(unconfirmed.resolve, [])
      const second = b(unconfirmed.report)
      const decisions = [a(second.report), second]
      assert.deepEqual(
        decisions.map(({ resolve }) => resolve.length),
        expected
      )
      assert.deepEqual(
        decisions.map(({ warnings }) => warnings.length),
        expected
      )
    }
  })

  it('reads the report of a node that announces no victims', () => {
    assert.deepEqual(decodeReport(pack({ edges: [], handlers: [], cycles: [7] })).victims, [])
  })
})
