import assert from 'node:assert/strict'
import { temporaryFolder } from '../kit/folder.ts'
import { plainNode } from '../kit/plain-http.ts'

describe('pauses of replicated jobs over HTTP [slow]', function () {
  this.timeout(60_000)

  it('hold the jobs of an HTTP worker, and are closed to callers without access rules', async () => {
    await using folder = await temporaryFolder()
    await using http = await plainNode({}, { logger: false, dataDir: folder.path, controlPlane: { expect: 1 } })
    const { jobs } = http.node
    const pull = (seconds: number) => http.post('/agents/worker/jobs', undefined, { prefer: `wait=${seconds}` })
    const front = await http.node.agent('front')
    for (const id of 'abc') await front.send('worker', id, { durable: 'replicated', id, timeout: 30_000 })
    const first = await pull(30)
    await jobs.pause('worker')
    assert.equal((await pull(1)).status, 204)
    await http.post(`/jobs/${first.body.id}/reply`, 'done')
    assert.equal(await jobs.result('worker', 'a'), 'done')

    for (const method of ['PUT', 'DELETE']) {
      const refused = await fetch(`${http.node.endpoints[0]}/replicated/pauses/worker`, { method })
      assert.equal(refused.status, 403)
      assert.match(await refused.text(), /Without rules, use a node/)
    }
    await jobs.resume('worker')
    assert.equal((await pull(30)).body.event.data, 'b')
  })
})
