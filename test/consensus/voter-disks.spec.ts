import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { parseAnnouncement } from '../../protocols/consensus/announcement.ts'
import { diagnose } from '../../src/consensus/control-plane/diagnosis.ts'
import { VoterDisks } from '../../src/consensus/control-plane/voter-disks.ts'
import type { MeshError } from '../../src/index.ts'
import type { Store } from '../../src/storage/types.ts'
import { jobsMesh, REPLICATED } from '../jobs/kit.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { needs } from '../kit/programs.ts'

const MIB = 2 ** 20
const VOTERS = [0, 1, 2]
const DATA = new Uint8Array(40_000)
const TOO_FULL = { code: 'ERR_QUEUE_FULL', message: /disks are too full.*Free: .* on 12D3.*Add workers/ }

async function smallDisks(capacities: readonly number[], limits = {}) {
  const kit = await jobsMesh({ workers: 0, limits })
  const { mesh, front, events } = kit
  for (const i of VOTERS) mesh.disk(i).capacity = capacities[i]!
  await kit.leader()
  await mesh.advance(1_500)
  const send = (id: string, data = DATA) => front.send('worker', data, { ...REPLICATED, id })
  const fill = async (): Promise<number> => {
    let stored = 0
    await assert.rejects(async () => {
      for (; ; stored++) await send(`job-${stored}`)
    }, TOO_FULL)
    return stored
  }
  /** Another program takes all free space. */
  const occupy = (): Promise<void> => {
    for (const i of VOTERS)
      mesh.disk(i).capacity = [...mesh.snapshot(i).values()].reduce((sum, { length }) => sum + length, 0)
    return mesh.advance(1_000)
  }
  const phases = () => events.flatMap((event) => (event.kind === 'control-plane' ? event.phase : []))
  return { ...kit, send, fill, occupy, phases }
}

/** The view of voter `a`, which has `own` bytes. A peer's number is its capacity, and null means that it reports none. */
function disksOf(own: number, peers: Record<string, number | null>, usage = { bytes: 0, pinnedBytes: 0 }) {
  const get = (peer: string) => {
    const capacity = peers[peer]
    const disk = capacity ? { free: capacity, capacity, limit: capacity / 2 } : undefined
    return capacity === undefined ? undefined : { peer, voters: [], term: 1, member: true, disk }
  }
  const store = () => ({ space: { free: own, live: 0, capacity: own, isBehind: false } }) as Store
  const disks = new VoterDisks({ self: 'a', announcements: { get }, store, voters: () => ['a', 'b', 'c'], report() {} })
  disks.groups.set('jobs', usage)
  return { room: disks.room(usage), kept: disks.kept(usage) }
}

describe("the voters' disks", () => {
  it('limit the backlog by the majority that is present', () => {
    assert.equal(disksOf(160, { b: 1_600, c: 16_000 }).room, 700)
    assert.equal(disksOf(1_600, { b: 160 }).room, 70)
    assert.equal(disksOf(5 * 2 ** 30, { b: 5 * 2 ** 30 }).room, 2_240 * MIB)
  })

  it("count as the leader's own if a voter reports none", () => {
    assert.equal(disksOf(1_600, { b: null, c: null }).room, 700)
    const announced = { voters: [], term: 1, member: true, disk: { free: -1, capacity: 'x' } }
    assert.equal(parseAnnouncement(announced)!.disk, undefined)
  })

  it('lose no finished data because a voter with room restarts', () => {
    const usage = { bytes: 500, pinnedBytes: 0 }
    assert.equal(disksOf(1_600, { b: 160 }, usage).kept, undefined)
    assert.equal(disksOf(1_600, { b: 160, c: 160 }, usage).kept, 80)
  })

  it('are named if they are why no leader answers', () => {
    const messageFor = (...free: number[]): string => {
      const voters = ['a', 'b', 'c']
      const nodes = voters.map((peer, i) => {
        return { peer, id: '', voters, term: 1, member: true, disk: { free: free[i]!, capacity: MIB, limit: 0 } }
      })
      return diagnose({ id: '', voters, nodes, levelRefusal: () => undefined }).message
    }
    assert.match(messageFor(0, 0, MIB), /disks are full: 0 KiB free on a, 0 KiB free on b\. Free space/)
    assert.match(messageFor(0, MIB, MIB), /election/)
  })

  it('warn, refuse new jobs and ticks, and let known ids and cancellations through', async () => {
    await using kit = await smallDisks([MIB, MIB, MIB])
    const { mesh, jobs, events, send, fill, phases, until } = kit
    const stored = await fill()
    const [known, fresh] = await Promise.allSettled([send('job-0'), send('new')])
    assert.equal(known.status === 'fulfilled' && known.value.status, 'duplicate')
    assert.equal(fresh.status === 'rejected' && (fresh.reason as MeshError).code, 'ERR_QUEUE_FULL')
    await jobs.schedule('report', { cron: '* * * * * *', agent: 'worker', type: 'work', data: DATA })
    await until(() => events.some((event) => event.kind === 'schedule-skipped' && event.reason === 'backlog-full'))
    await jobs.unschedule('report')
    assert.ok(phases().includes('disk-low'))
    assert.equal(mesh.nodes[0]!.controlPlane().problem?.reason, 'disk-low')
    const gauge = mesh.nodes[0]!.metrics().find(({ name }) => name === 'phoenix_consensus_disk_usage_ratio')!
    assert.ok(gauge.values[0]!.value > 0.75)

    for (let i = 0; i < stored; i++) assert.ok(await jobs.cancel('worker', `job-${i}`))
    await until(() => phases().includes('disk-ok'))
    for (let i = 0; i < 4; i++) await send(`later-${i}`)
    await until(() => phases().includes('disk-evicting'))
  })

  it('refuse jobs while another program has filled them, and resume by themselves', async () => {
    await using kit = await smallDisks([4 * MIB, 4 * MIB, 4 * MIB])
    const { mesh, jobs, send, occupy } = kit
    await send('first')
    await occupy()
    await assert.rejects(send('second'), { message: /disks are (too )?full.* 0 KiB (free )?on 12D3/ })
    for (const i of VOTERS) mesh.disk(i).capacity = 4 * MIB
    await mesh.advance(2_000)
    await send('second')
    assert.equal((await jobs.counts())[0]!.waiting, 2)
  })

  it('drain and open every group after all voters have restarted without a free byte', async () => {
    await using kit = await smallDisks([4 * MIB, 4 * MIB, 4 * MIB])
    const { mesh, send, occupy, until } = kit
    for (let i = 0; i < 30; i++) await send(`job-${i}`)
    await occupy()
    for (const i of VOTERS) mesh.crash(i)
    for (const i of VOTERS) await mesh.restart(i)
    const ran = new Set<string>()
    await mesh.nodes[3]!.agent('worker', { receive: ({ id }) => void ran.add(id) })
    await until(() => ran.size === 30)
    await until(() => VOTERS.every((i) => mesh.nodes[i]!.controlPlane().groups.every(({ leader }) => leader)))
    await send('later')
  })

  it('give up finished data once a small one is needed for the majority', async () => {
    await using kit = await smallDisks([4 * MIB, 16 * MIB, 16 * MIB])
    const { mesh, jobs, send } = kit
    for (let i = 0; i < 68; i++) await send(`job-${i}`).then(() => jobs.cancel('worker', `job-${i}`))
    mesh.crash(1)
    await mesh.advance(20_000)
    await send('later')
  })

  it('let a voter with a small one fall behind, and rejoin once the backlog is gone', async () => {
    await using kit = await smallDisks([2 * MIB, 16 * MIB, 16 * MIB], { jobRetention: 1_000 })
    const { mesh, jobs, events, send, until } = kit
    for (let i = 0; i < 50; i++) await send(`job-${i}`)
    await mesh.advance(1_000)
    assert.match(mesh.nodes[0]!.controlPlane().problem!.message, /falls behind/)
    assert.match((await mesh.nodes[1]!.safeToStop()).reasons.join(), /too little disk space/)
    for (let i = 0; i < 50; i++) await jobs.cancel('worker', `job-${i}`)
    const groupOf = (i: number) => mesh.nodes[i]!.controlPlane().groups.find(({ group }) => group === 'jobs')!
    await until(() => groupOf(0).applied === groupOf(1).applied && !mesh.nodes[0]!.controlPlane().problem, 30_000)
    assert.ok(!events.some(({ kind }) => kind === 'consensus-failed'))
  })

  needs('unshare', 'mount').it(
    'drain jobs and publications that have filled three real file systems [slow]',
    async function () {
      const run = promisify(execFile)
      await using folder = await temporaryFolder()
      const probe = run('unshare', ['-m', 'mount', '-t', 'tmpfs', 'none', folder.path])
      if (await probe.then(() => false).catch(() => true)) this.skip()
      this.timeout(180_000)
      const program = join(import.meta.dirname, 'fill-disks.ts')
      await run('unshare', ['-m', process.execPath, program, folder.path], { timeout: 170_000 })
    }
  )
})
