import assert from 'node:assert/strict'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { RELEASE_0_2, releaseRoot } from '../../scripts/release.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { plainNode } from '../kit/plain-http.ts'
import { needs } from '../kit/programs.ts'

needs('git', 'tar').describe('HTTP workers under a voter of 0.2.0 [slow]', function () {
  this.timeout(120_000)

  it('finish a job at another gateway, and get a job again at no charge if its gateway stops', async () => {
    const { createNode } = await import(String(pathToFileURL(join(await releaseRoot(RELEASE_0_2), 'src/index.ts'))))
    await using root = await temporaryFolder()
    const listen = ['/ip4/127.0.0.1/tcp/0']
    await using voter = await createNode({ listen, logger: false, dataDir: root.path, controlPlane: { expect: 1 } })
    await using a = await plainNode({}, { bootstrap: voter.multiaddrs })
    await using b = await plainNode({}, { bootstrap: voter.multiaddrs })
    const front = await voter.agent('front')
    const submit = (id: string) => front.send('worker', id, { id, durable: 'replicated', maxRetries: 0 })
    const pull = async ({ post }: typeof a): Promise<{ id: string; attempt: number }> =>
      (await post('/agents/worker/jobs')).body || pull({ ...a, post })

    await submit('first')
    assert.equal((await b.post(`/jobs/${(await pull(a)).id}/reply`, 'done')).status, 204)
    assert.equal(await voter.jobs.result('worker', 'first'), 'done')

    await submit('second')
    const lost = await pull(a)
    await a.node.stop({ timeout: 10 })
    assert.equal((await b.post(`/jobs/${lost.id}/extend`)).status, 410)
    const next = await pull(b)
    assert.deepEqual([next.attempt, (await b.post(`/jobs/${next.id}/reply`, 'again')).status], [2, 204])
    assert.equal(await voter.jobs.result('worker', 'second'), 'again')
  })
})
