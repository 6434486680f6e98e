import assert from 'node:assert/strict'
import type { SignedRecord } from '../../../protocols/overlay/messages.ts'
import { applyItem } from '../../../src/membership/core/apply.ts'
import type { MembershipEffect } from '../../../src/membership/core/effects.ts'
import { watch } from '../../../src/membership/core/liveness.ts'
import { withDefaults } from '../../../src/membership/core/options.ts'
import { MembershipView } from '../../../src/membership/core/view/view.ts'

function record(peer: string, incarnation: number, region?: string, zone?: string): SignedRecord {
  const place = { name: peer, region, zone, addresses: [] }
  return { record: { peer, incarnation, expires: 2 * incarnation, ...place }, blob: new Uint8Array(0) }
}

/** The view of `own` after meeting the others in order. */
function viewOf(own: SignedRecord, others: readonly SignedRecord[]): MembershipView {
  const view = new MembershipView(own, withDefaults(), () => 0)
  for (const other of others) {
    view.admit(other, { incarnation: other.record.incarnation, refutation: 0, state: 'alive' })
  }
  return view
}

const hashOf = (view: MembershipView): number => view.known.hash

describe('the hash of a view', () => {
  it('is equal for equal views, regardless of owner and update order [slow]', () => {
    for (const size of [2, 5, 20, 50, 200]) {
      const records = Array.from({ length: size }, (_, i) => record(`peer-${i}`, 1_700_000_000_000 + i))
      const hashes = records.map((own, i) => hashOf(viewOf(own, [...records.slice(i + 1), ...records.slice(0, i)])))
      assert.equal(new Set(hashes).size, 1, `${size} members`)
      assert(Number.isSafeInteger(hashes[0]))
    }
  })

  it('differs when one view has a newer version of a member', () => {
    const records = Array.from({ length: 20 }, (_, i) => record(`peer-${i}`, 1_700_000_000_000 + i))
    const [own, ...others] = records
    const [former, ...rest] = others
    const newer = record(former!.record.peer, former!.record.incarnation + 1)
    assert.notEqual(hashOf(viewOf(own!, others)), hashOf(viewOf(own!, [newer, ...rest])))
  })
})

describe('a full view', () => {
  it('drops a revived member without an event', () => {
    const view = new MembershipView(record('own', 1), withDefaults({ maxMembers: 1 }), () => 0)
    const claim = { incarnation: 1, refutation: 0, state: 'alive' as const }
    const dead = view.admit(record('dead', 1), claim)!
    view.remove(dead, 'dead')
    view.admit(record('alive', 1), claim)
    const effects: MembershipEffect[] = []
    view.sink = effects
    const entries = [{ key: 'agent/a/1', value: {}, version: 1 }]
    const suspicion = { peer: 'dead', ...claim, refutation: 1, state: 'suspect' as const, accuser: 'accuser' }
    applyItem(
      view,
      { ...suspicion, record: undefined, from: 0, to: 1, done: true, full: false, floor: 0, entries },
      'dead'
    )
    assert.deepEqual([...view.known.keys()], ['alive'])
    assert.deepEqual(
      effects.filter(({ kind }) => kind === 'emit'),
      []
    )
  })

  it('keeps a member in doubt, so that its death is reported', () => {
    const view = new MembershipView(record('own', 1), withDefaults({ maxMembers: 2 }), () => 0)
    const claim = { incarnation: 1, refutation: 0, state: 'alive' as const }
    watch(view, view.admit(record('lost', 1), claim)!)
    view.admit(record('distant', 1), claim)
    view.connect('new')
    view.admit(record('new', 1), claim)
    assert.deepEqual([...view.known.keys()], ['lost', 'new'])
  })

  it('prefers its zone, then its region, and distinguishes same-named zones across regions', () => {
    const own = record('own', 1, 'eu', 'a')
    const [far, region, zone] = [
      record('far', 1, 'us', 'a'),
      record('region', 1, 'eu', 'b'),
      record('zone', 1, 'eu', 'a')
    ]
    for (const [held, comes, stays] of [
      [far, region, region],
      [region, far, region],
      [region, zone, zone],
      [zone, region, zone]
    ] as const) {
      const view = new MembershipView(own, withDefaults({ maxMembers: 1 }), () => 0)
      for (const { record: it } of [held, comes])
        view.admit({ record: it, blob: own.blob }, { ...it, refutation: 0, state: 'alive' })
      assert.deepEqual([...view.known.keys()], [stays.record.peer])
    }
  })
})
