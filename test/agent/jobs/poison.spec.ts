import assert from 'node:assert/strict'
import { numbers } from '../../kit/numbers.ts'
import { settlementOf, withMesh } from '../fixtures.ts'
import { addWorker, ascending, SENDS, submit } from './pool.ts'

describe('poison messages', () => {
  for (const path of Object.keys(SENDS).filter((path) => SENDS[path]!.durable)) {
    for (const [where, at] of [
      ["the sender's process", 0],
      ['a worker', 1]
    ] as const) {
      it(`${path}: a message that kills ${where} three times is the only dead letter`, () =>
        withMesh({ nodes: 2, disks: true }, async (mesh) => {
          const [finished, dead] = [new Set<number>(), [] as unknown[]]
          let [crashes, down] = [0, false]
          const start = () => {
            const run = crashes
            const receive = async ({ data }: { data: { n: number; ms: number } }) => {
              await mesh.sleep(data.ms)
              if (crashes !== run) return
              if (data.n > 0) return void finished.add(data.n)
              crashes++
              down = true
              mesh.crash(at)
            }
            return mesh.nodes[at]!.agent('worker', { receive: [receive, { concurrency: 3 }] })
          }
          await start()
          const planner = await mesh.nodes[0]!.agent('planner')
          for (const n of numbers(6)) settlementOf(submit(planner, path, { n, ms: n === 0 ? 200 : 600 }))
          for (const _ of numbers(40)) {
            await mesh.advance(1_000)
            if (!down) continue
            down = false
            await mesh.restart(at)
            await start()
          }
          for await (const letter of await mesh.nodes[0]!.deadLetters.list())
            dead.push([letter.message.data, letter.code])
          assert.deepEqual(dead, [[{ n: 0, ms: 200 }, 'ERR_POISON']])
          assert.deepEqual([crashes, ascending([...finished])], [3, [1, 2, 3, 4, 5]])
        }))
    }
  }

  it("counts the first crash of the sender's process when another job has just run", () =>
    withMesh({ nodes: [{ limits: { maxCrashes: 1 } }], disks: true }, async (mesh) => {
      const planner = await mesh.nodes[0]!.agent('planner')
      for (const n of numbers(2)) await planner.send('worker', { n, ms: n * 60_000 }, SENDS['durable'])
      const first = await addWorker(mesh, 0)
      await mesh.advance(2_000)
      await mesh.restart(0)
      const second = await addWorker(mesh, 0)
      await mesh.advance(5_000)
      assert.deepEqual([first.started, second.started], [[0, 1], []])
      const letters = await mesh.run(Array.fromAsync(mesh.nodes[0]!.deadLetters.list()))
      assert.deepEqual(
        letters.map(({ code }) => code),
        ['ERR_POISON']
      )
    }))

  it('does not charge a retry to a message that only waited in a killed worker', () =>
    withMesh({ nodes: 3 }, async (mesh) => {
      const planner = await mesh.nodes[0]!.agent('planner')
      const workers = [await addWorker(mesh, 1), await addWorker(mesh, 2)]
      const jobs = numbers(12).map((n) =>
        settlementOf(submit(planner, 'plain', { n, ms: 500 }, { key: `k${n}`, maxRetries: 0 }))
      )
      await mesh.advance(200)
      mesh.crash(1)
      await mesh.advance(20_000)
      assert.deepEqual(
        numbers(12).filter((n) => jobs[n]!.status !== 'fulfilled'),
        [workers[0]!.started[0]]
      )
    }))

  it('does not take repeated partitions for crashes', () =>
    withMesh({ nodes: 2, disks: true }, async (mesh) => {
      const worker = await addWorker(mesh, 1)
      const job = settlementOf(submit(await mesh.nodes[0]!.agent('planner'), 'durable', { n: 0, ms: 80_000 }))
      for (const _ of numbers(4)) {
        await mesh.advance(10_000)
        mesh.partition([0], [1])
        await mesh.advance(8_000)
        mesh.heal()
      }
      await mesh.advance(30_000)
      assert.deepEqual([job.status, worker.started], ['fulfilled', [0]])
    }))
})
