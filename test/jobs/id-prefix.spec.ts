import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { formatId } from '../../protocols/envelope/message/id.ts'
import { encodeChecksums } from '../../protocols/paged-groups/checksums.ts'
import { COMMAND_VERSION } from '../../protocols/replicated-jobs/constants.ts'
import { SeededRandom } from '../../scripts/simulate/seeded-random.ts'
import { PageStore } from '../../src/consensus/paged/page-store.ts'
import { JobTable } from '../../src/jobs/core/job-table.ts'
import { JobReplica } from '../../src/jobs/replica/job-replica.ts'
import { JobState } from '../../src/jobs/replica/job-state.ts'
import { BLOCK_SLOTS } from '../../src/jobs/replica/prefix-block.ts'
import { PrefixIndex } from '../../src/jobs/replica/prefix-index.ts'
import { decodeTable, encodeTable, prefixesIn } from '../../src/jobs/replica/table-snapshot.ts'
import { collect, jobsMesh, REPLICATED } from './kit.ts'

type Series = (i: number, chance: SeededRandom) => string

const hex = (chance: SeededRandom, length: number): string =>
  Array.from({ length }, () => chance.below(16).toString(16)).join('')
const SERIES: Record<string, Series> = {
  generated: (i) => formatId(1.8e12 + (i >> 5), i, 'a0123456789'),
  numbered: (i) => `order-${i}`,
  random: (_, chance) => [8, 4, 4, 4, 12].map((length) => hex(chance, length)).join('-'),
  long: (i, chance) => `${'region/'.repeat(30)}${chance.below(50)}/invoice-${i}/send`,
  'non-ASCII': (_, chance) => Array.from({ length: 1 + chance.below(9) }, () => chance.pick([...'\0aé語😀😁'])).join('')
}
const interleaved: Series = (i, chance) => chance.pick(Object.values(SERIES))(i, chance)

/** The beginning of an id or all of it, and sometimes a near miss. */
function prefixFrom(ids: readonly string[], chance: SeededRandom): string {
  const characters = [...chance.pick(ids)]
  return characters.slice(0, 1 + chance.below(1.3 * characters.length)).join('') + chance.pick(['', '', '0', '!'])
}

function indexOf(ids: readonly string[]): PrefixIndex {
  const index = new PrefixIndex()
  for (const id of ids) index.add(id)
  return index
}

describe('the prefix index of job ids', () => {
  for (const [name, series] of Object.entries({ ...SERIES, interleaved })) {
    it(`finds what a plain scan finds among ${name} ids, and at most one more in each block`, () => {
      const chance = new SeededRandom(name)
      const kept = new Map<number, string>()
      let index = new PrefixIndex(chance.below(10_000))
      for (let round = 1; round <= 6; round++) {
        for (let i = 0; i < BLOCK_SLOTS / 2; i++) {
          const id = series(index.sequence, chance)
          index.add(id)
          kept.set(index.sequence, id)
        }
        const share = chance.pick([0, 0.3, 0.7])
        for (const sequence of kept.keys()) if (chance.happens(share) && kept.delete(sequence)) index.delete(sequence)
        if (chance.happens(0.5)) index = PrefixIndex.decode(index.encode())
        const ids = [...kept.values()]
        for (let search = 0; search < 15; search++) {
          const prefix = prefixFrom(ids, chance)
          const mayMatch = index.search(prefix)
          const wrong = [...kept.keys()].filter((at) => mayMatch(at) !== kept.get(at)!.startsWith(prefix))
          assert.ok(wrong.every(mayMatch), `missed a job with "${prefix}"`)
          assert.equal(new Set(wrong.map((at) => index.blockOf(at))).size, wrong.length, prefix)
        }
      }
    })
  }

  it('takes a few bytes for each job, and frees those of deleted jobs', () => {
    const chance = new SeededRandom('size')
    const index = indexOf(Array.from({ length: BLOCK_SLOTS }, (_, i) => interleaved(i, chance)))
    assert.ok(index.encode().length < 9 * BLOCK_SLOTS, `${index.encode().length} bytes`)
    for (let sequence = 2; sequence <= BLOCK_SLOTS; sequence++) index.delete(sequence)
    assert.ok(index.encode().length < 300)
    index.delete(1)
    assert.deepEqual(index.encode(), new PrefixIndex(BLOCK_SLOTS).encode())
  })

  it('stays bounded and misses nothing if pairs of long ids differ only at their ends', () => {
    const ids = Array.from({ length: BLOCK_SLOTS }, (_, i) => `${`${i >> 1}`.padEnd(1_023, '.')}${i % 2}`)
    const index = indexOf(ids)
    assert.ok(index.encode().length < 42 * BLOCK_SLOTS)
    for (let i = 0; i < ids.length; i += 199) assert.ok(index.search(ids[i]!)(i + 1))
  })

  it('keeps a search valid while its block fills', () => {
    const index = indexOf(['a', 'b'])
    const mayMatch = index.search('a')
    assert.deepEqual([1, 2].map(mayMatch), [true, false])
    for (let i = 0; i < BLOCK_SLOTS; i++) index.add(`a${i}`)
    assert.deepEqual([1, 2, 3, index.sequence].map(mayMatch), [true, false, true, true])
  })

  it('is taken from a snapshot only if it is readable and belongs to that table', () => {
    const table = Object.assign(new JobTable(), { version: COMMAND_VERSION, sequence: 1 })
    const isUsed = (...fragments: Uint8Array[]): boolean =>
      prefixesIn(decodeTable(encodeTable({ table, fragments })).fragments, table.sequence)?.search('b')(1) === false
    const [checksums, index] = [encodeChecksums(new Map()), indexOf(['a']).encode()]
    assert.ok(isUsed(checksums, index))
    assert.ok(!isUsed(checksums) && !isUsed(Uint8Array.of(1), index))
    for (const other of [index.with(0, 2), index.subarray(0, -1), indexOf(['a', 'c']).encode()])
      assert.ok(!isUsed(checksums, other))
  })
})

describe('a search for replicated jobs by id prefix', () => {
  afterEach(() => mock.reset())

  for (const isOld of [false, true]) {
    it(`reads only its matches on each leader, after snapshots ${isOld ? 'without' : 'with'} the index`, async () => {
      const started = mock.method(JobReplica.prototype, 'started').mock
      const restore = mock.method(JobState.prototype, 'restore').mock
      await using kit = await jobsMesh({ workers: 0 })
      const { mesh, front, jobs } = kit
      const chance = new SeededRandom(`${isOld}`)
      const replicaOf = (voter: number) =>
        started.calls.map((call) => call.arguments[0]).findLast((one) => one.status().id === peerOf(voter))!
      const peerOf = (voter: number): string => mesh.nodes[voter]!.peerId.toString()
      const lagging = ((await kit.leader()) + 1) % 3
      const others = [0, 1, 2].filter((voter) => voter !== lagging)
      mesh.crash(lagging)

      let ids = [...new Set(Array.from({ length: 1.2 * BLOCK_SLOTS }, (_, i) => interleaved(i, chance)))]
      for (let at = 0; at < ids.length; at += 250)
        await Promise.all(ids.slice(at, at + 250).map((id) => front.send('worker', 0, { ...REPLICATED, id })))
      const purged = ids.filter((id) => id.startsWith('order-10'))
      assert.equal(await jobs.cancelAll({ idPrefix: 'order-10' }), purged.length)
      assert.equal(await jobs.purge({ idPrefix: 'order-10' }), purged.length)
      ids = ids.filter((id) => !purged.includes(id))

      const scan = (prefix: string): string[] => ids.filter((id) => id.startsWith(prefix)).reverse()
      const search = async (idPrefix: string) => (await collect(jobs.list({ idPrefix }))).map(({ id }) => id)
      const checkSearches = async (): Promise<void> => {
        const prefixes = ['none', 'u', 'order-10', ...Array.from({ length: 10 }, () => prefixFrom(ids, chance))]
        for (const prefix of prefixes.filter((one) => scan(one).length < 150)) {
          const read = mock.method(PageStore.prototype, 'read').mock
          assert.deepEqual(await search(prefix), scan(prefix))
          // A match is read for the filter and for its record. Each of the two blocks may have a false positive.
          assert.ok(read.callCount() <= 2 * scan(prefix).length + 2, `${read.callCount()} reads for "${prefix}"`)
          read.restore()
        }
      }
      await checkSearches()

      const omitted = isOld ? mock.method(PrefixIndex.prototype, 'encode', () => new Uint8Array()) : undefined
      for (const voter of others) void replicaOf(voter).snapshot(0)
      await mesh.advance(1_000)
      omitted?.mock.restore()
      restore.resetCalls()
      await mesh.restart(lagging)
      await kit.until(() => restore.callCount() > 0)
      ids.push((await front.send('worker', 0, REPLICATED)).id)
      await mesh.advance(3_000)
      const checkLeader = async (voter: number): Promise<void> => {
        await jobs.counts()
        const leader = [0, 1, 2].map(replicaOf).find((one) => one.status().role === 'leader')!
        if (leader !== replicaOf(voter)) void leader.transfer(peerOf(voter))
        await kit.until(() => replicaOf(voter).status().role === 'leader')
        await mesh.advance(500)
        await checkSearches()
      }
      await checkLeader(lagging)

      const restartAll = async (): Promise<void> => {
        for (const voter of [0, 1, 2]) mesh.crash(voter)
        for (const voter of [0, 1, 2]) await mesh.restart(voter)
      }
      await restartAll()
      for (const voter of others) await checkLeader(voter)

      const put = mock.method(PrefixIndex.prototype, 'put').mock
      await restartAll()
      await checkLeader(lagging)
      assert.equal(put.callCount(), 0, 'the index was built again')
    })
  }
})
