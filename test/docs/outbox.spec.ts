/** Kills the replicas of the outbox recipe of docs/recipes.md between their writes. */

import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { createNode } from '../../src/index.ts'
import { freePort } from '../kit/free-port.ts'
import { sourceProject } from '../kit/project.ts'
import { collect } from '../kit/record.ts'
import { until } from '../kit/until.ts'
import { recipeBlocks, startNode } from './recipe-process.ts'

/** Places an order for each line of its input. The order's id says where the process is killed, if at all. */
const REPLICA = `import { createInterface } from 'node:readline'
import { DatabaseSync } from 'node:sqlite'
import { createNode } from 'phoenix-mesh'
import { openShop } from './orders.mjs'

let id
const dieAt = (point) => id === point && process.kill(process.pid, 'SIGKILL')
const { exec, prepare } = DatabaseSync.prototype
DatabaseSync.prototype.exec = function (sql) {
  if (sql === 'COMMIT') dieAt('before-commit')
  exec.call(this, sql)
  if (sql === 'COMMIT') dieAt('after-commit')
}
DatabaseSync.prototype.prepare = function (sql) {
  if (sql.startsWith('DELETE')) dieAt('after-submit')
  return prepare.call(this, sql)
}

const placeOrder = await openShop(await createNode({ bootstrap: [process.argv[2]] }))
console.log('open')
for await (id of createInterface(process.stdin)) {
  try {
    placeOrder(id, id === 'invalid' ? null : 'tea')
    console.log('placed', id)
  } catch {
    console.log('refused', id)
  }
}`

describe('the recipe for a job with a database write [slow]', () => {
  it('runs one job for each order and no other, through crashes and an outage of the voter', async function () {
    this.timeout(300_000)
    await using project = await sourceProject()
    const [orders] = recipeBlocks('Submit a job with a database write')
    // The test starts each sweep itself, so that it can look at the state in between.
    await writeFile(join(project.path, 'orders.mjs'), orders!.replace("'* * * * *'", "'0 0 29 2 *'"))
    await writeFile(join(project.path, 'replica.mjs'), REPLICA)
    using db = new DatabaseSync(join(project.path, 'shop.db'), { timeout: 5_000 })
    const idsIn = (table: string): unknown[] =>
      db
        .prepare(`SELECT id FROM ${table} ORDER BY id`)
        .all()
        .map(({ id }) => id)

    const address = `127.0.0.1:${await freePort()}`
    const startVoter = () =>
      createNode({ dataDir: join(project.path, 'voter'), listen: [address], controlPlane: { expect: 1 } })
    await using voter = await startVoter()
    await using worker = await createNode({ bootstrap: [address] })
    const runs: [string, boolean][] = []
    await worker.agent('shipper', {
      receive: { ship: ({ data }) => void runs.push([data.order, idsIn('orders').includes(data.order)]) }
    })
    const jobIds = async () => (await collect(worker.jobs.list({ agent: 'shipper' }))).map(({ id }) => id).sort()
    const startReplica = () => startNode(project.path, ['replica.mjs', address])

    await using survivor = startReplica()
    for (const point of ['before-commit', 'after-commit', 'after-submit']) {
      await using replica = startReplica()
      replica.stdin.write(`${point}\n`)
      assert.deepEqual(await replica.closed, [null, 'SIGKILL'], replica.output)
    }
    survivor.stdin.write('invalid\nusual\n')
    await survivor.prints('refused invalid\nplaced usual')
    await until('the usual submission', () => !idsIn('outbox').includes('usual'))
    assert.deepEqual(idsIn('outbox'), ['after-commit', 'after-submit'])
    assert.deepEqual(await jobIds(), ['after-submit', 'usual'])

    await voter.stop()
    survivor.stdin.write('outage\n')
    await survivor.prints('Order outage waits for the sweep')
    await using _restarted = await startVoter()
    const { agent, id } = await worker.jobs.runSchedule('outbox', { timeout: 60_000 })
    await worker.jobs.result(agent, id, { timeout: 60_000 })

    const expected = ['after-commit', 'after-submit', 'outage', 'usual']
    assert.deepEqual([idsIn('orders'), await jobIds(), idsIn('outbox')], [expected, expected, []])
    for (const order of expected) await worker.jobs.result('shipper', order, { timeout: 60_000 })
    assert.deepEqual(
      runs.sort(),
      expected.map((order) => [order, true])
    )
  })
})
