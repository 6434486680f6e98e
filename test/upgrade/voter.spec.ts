import assert from 'node:assert/strict'
import { isSince, readFixture, versionsOf } from '../../scripts/upgrade/fixtures.ts'
import { LEVEL } from '../../scripts/upgrade/scenarios/plain-voter.ts'
import {
  handlersOf,
  ORDERS,
  PLAN,
  REPLICATED,
  ROUNDS,
  VOTER,
  type VoterFixture
} from '../../scripts/upgrade/scenarios/voter.ts'
import type { Agent, Node } from '../../src/index.ts'
import { until } from '../kit/until.ts'
import { Effects, readUpTo, Upgrade, WAIT } from './kit.ts'

/** Long enough for the schedule's tick, the delay of "soon" and the sleep of "sleeping". */
const DOWNTIME_MS = 3_600_000

for (const version of versionsOf('voter')) {
  describe(`a voter's folder of ${version}`, () => opensWhole('voter', version))
  describe(`a voter's backup of ${version}`, () => opensWhole('voter', version, true))
}
for (const version of versionsOf('plain-voter')) {
  describe(`a voter's folder of ${version} with groups of version 1`, () => opensWhole('plain-voter', version))
}

function opensWhole(scenario: 'voter' | 'plain-voter', version: string, isRestored = false): void {
  /** The release whose features the recording has used. */
  const level = scenario === 'voter' ? version : LEVEL
  const rounds = isRestored ? ROUNDS.slice(0, 1) : ROUNDS
  const effects = new Map(rounds.map((round) => [round, new Effects()]))
  let upgrade: Upgrade
  let node: Node
  let front: Agent

  before(async () => {
    const fixture = readFixture<VoterFixture>(scenario, version)
    upgrade = new Upgrade(fixture)
    const folder = isRestored ? await upgrade.restore(fixture.backup) : await upgrade.unpack(fixture.files)
    // The second start reads the release's records together with those that the first start has added.
    const first = await upgrade.start(folder, VOTER)
    await first.jobs.get(rounds[0]!, 'done', WAIT)
    // Ids of publications are kept only briefly. A repeated one would show up among the orders.
    const publisher = await first.agent('front')
    for (const round of rounds) await publisher.publish(`orders.${round}`, 1, { ...REPLICATED, id: `${round}-1` })
    await first.stop()
    upgrade.advanceClock(DOWNTIME_MS)
    node = await upgrade.start(folder, VOTER)
    front = await node.agent('front')
    for (const [round, { did }] of effects)
      await node.agent(round, { receive: handlersOf(round, { did, interruption: async () => {} }) })
  })
  after(() => upgrade.cleanup.disposeAsync())

  for (const round of rounds) {
    const result = (id: string) => node.jobs.result(round, id, WAIT)
    const record = async (id: string) => (await node.jobs.get(round, id, { steps: true, ...WAIT }))!
    const effectsOf = (id: string) => effects.get(round)!.of(id)

    describe(`with the records of the ${round} round`, () => {
      it('keeps results, errors, progress and ids', async () => {
        assert.equal(await result('done'), 'result')
        const updates = await Array.fromAsync(node.jobs.watch(round, 'done'))
        assert.ok(updates.some((update) => update.kind === 'progress' && update.progress === 'half'))
        await assert.rejects(result('failed'), /refused/)
        const again = await front.send(round, 'done', { ...REPLICATED, type: 'done', id: 'done' })
        assert.equal(again.status, 'duplicate')
        assert.deepEqual([effectsOf('done'), effectsOf('failed')], [[], []])
      })

      it('runs an interrupted job once, and then the jobs behind its key', async () => {
        assert.equal(await result('running'), 'ran')
        for (const id of ['behind-1', 'behind-2']) assert.deepEqual(await result(id), ['ran', id])
        assert.deepEqual(['running', 'behind-1', 'behind-2'].map(effectsOf), [['ran'], ['ran'], ['ran']])
      })

      it('does not run an exactly-once job again after its commit', async () => {
        const outcome = await result('committed').catch(({ code }) => code)
        // In 0.2.0, the commit ended the job.
        assert.equal(outcome, version === '0.2.0' ? undefined : 'ERR_UNFINISHED')
        assert.deepEqual(effectsOf('committed'), [])
      })

      it('runs the job and the tick that have become due, and keeps the later ones', async () => {
        assert.deepEqual(await result('soon'), ['ran', 'soon'])
        assert.equal((await record('later')).state, 'scheduled')
        const schedule = async () => (await node.jobs.schedules()).find(({ name }) => name === round)!
        await until('the tick', async () => (await schedule()).lastJob !== undefined)
        const { lastJob, nextAt } = await schedule()
        assert.deepEqual(await result(lastJob), ['ran', 'tick'])
        assert.equal(Number(nextAt), Date.parse('2017-01-06T11:30:00Z'))
        assert.deepEqual(['soon', 'later', lastJob].map(effectsOf), [['ran'], [], ['ran']])
      })

      it('finds jobs by a prefix of their ids', async () => {
        const found = await Array.fromAsync(node.jobs.list({ agent: round, idPrefix: 'behind-' }))
        assert.deepEqual(found.map(({ id }) => id).sort(), ['behind-1', 'behind-2'])
      })

      it('resumes a subscription and a queue group, and recognises the id of a publication', async () => {
        const topic = `orders.${round}`
        await front.publish(topic, 'new', REPLICATED)
        for (const who of [{ name: round }, { queue: round }]) {
          await using orders = front.subscribe(topic, { durable: 'replicated', ...who })
          const reader = orders[Symbol.asyncIterator]()
          const received: unknown[] = []
          // A queue group keeps no order.
          for (const _ of [3, 4, 5, 'new']) received.push((await reader.next()).value.data)
          assert.deepEqual(received.sort(), [...ORDERS.slice(2), 'new'])
        }
      })

      it("replays a queue group's dead letter", async () => {
        await using refunds = front.subscribe(`refunds.${round}`, { durable: 'replicated', queue: `refunds-${round}` })
        await refunds.ready
        const letters = (await Array.fromAsync(node.deadLetters.list())).filter(({ data }) => data === round)
        assert.equal(letters.length, 1)
        await node.deadLetters.replay(letters[0]!.id)
        assert.deepEqual(await readUpTo(refunds, round), [round])
      })

      if (!isSince(level, '0.3.0')) return

      it('continues a job after its stored steps and children', async () => {
        assert.deepEqual(await result('steps'), [PLAN, 404, ['ran', 7], 'ERR_HANDLER', 'publish'])
        // 0.3.0 did not store the errors of steps.
        assert.deepEqual(effectsOf('steps'), level === '0.3.0' ? ['read', 'publish'] : ['publish'])
      })

      it('keeps a pause', async () => {
        assert.partialDeepStrictEqual(await record('paused'), { state: 'waiting', paused: true })
        assert.deepEqual(effectsOf('paused'), [])
        await node.jobs.resume(round, { type: 'paused' })
        assert.deepEqual(await result('paused'), ['ran', 'paused'])
      })

      if (!isSince(level, '0.4.0')) return

      it('ends waits, with the stored races and notifications', async () => {
        assert.equal(await node.jobs.notify(round, 'approved', 'note', 'unread', { id: 'note-1' }), 'duplicate')
        await node.jobs.notify(round, 'approved', 'approve', 'yes')
        assert.deepEqual(await result('approved'), [null, 'yes', 'unread', round])
        assert.deepEqual(await result('sleeping'), [null, null, 'unread', round])
        assert.deepEqual([effectsOf('approved'), effectsOf('sleeping')], [[], []])
        assert.partialDeepStrictEqual(await record('later'), { unreadNotifications: 1, unread: [{ data: 'early' }] })
      })

      it('undoes a waiting job, and the rest of a half-undone one', async () => {
        await node.jobs.cancel(round, 'cancelled')
        for (const id of ['cancelled', 'half-undone']) await assert.rejects(result(id), { code: 'ERR_ABORTED' })
        assert.deepEqual(effectsOf('cancelled'), ['release room', 'release seat'])
        assert.deepEqual(effectsOf('half-undone'), ['release seat'])
      })

      it('keeps limits, usage and holds', async () => {
        assert.deepEqual((await record('approved')).usage, { [round]: 40 })
        const limits = await node.jobs.limits(WAIT)
        const limitOf = (name: string) => limits.find(({ resource }) => resource === name)
        assert.partialDeepStrictEqual(limitOf(round), { rate: 1_000, used: 160 })
        // The holds of 0.4.0 applied to all tenants.
        const tenant = level === '0.4.0' ? '*' : round
        assert.partialDeepStrictEqual(limitOf(`${round}-calls`), { holds: [{ tenant }] })
        assert.deepEqual(effectsOf('throttled'), [])
      })
    })
  }
}
