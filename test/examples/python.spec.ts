import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { temporaryFolder } from '../kit/folder.ts'
import { plainNode } from '../kit/plain-http.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const script = (name: string) => ['-B', join(import.meta.dirname, '../../examples/python', name)]

needs('python3').describe('the Python examples', () => {
  it('call and host an agent, run replicated jobs, and the worker stops on SIGTERM [slow]', async function () {
    this.timeout(60_000)
    await using folder = await temporaryFolder()
    await using http = await plainNode(
      { tokens: { python: 'sixteen-letters-or-more' }, workers: { python: ['writer'] } },
      { dataDir: folder.path, controlPlane: { expect: 1 } }
    )
    const env = { ...process.env, MESH_URL: http.url, MESH_TOKEN: 'sixteen-letters-or-more', PYTHONUTF8: '1' }
    using worker = spawn('python3', script('worker.py'), { env, stdio: 'ignore' })
    const headers = { authorization: `Bearer ${env.MESH_TOKEN}` }
    await until('the worker', async () =>
      (await (await fetch(`${http.url}/agents`, { headers })).text()).includes('writer')
    )
    const { stdout } = await promisify(execFile)('python3', script('caller.py'), { env })
    assert.equal(stdout, "Hello, Zoë\n['one', 'word', 'per', 'part']\ndelivered\nERR_HANDLER: 'name'\n")
    const jobs = await promisify(execFile)('python3', script('jobs.py'), { env })
    assert.equal(jobs.stdout, 'Hello, Ada\nHello, Zoë\n')
    const front = await http.node.agent('front')
    await front.send('writer', 'two parts', { type: 'split', id: 'split', durable: 'replicated' })
    const updates = await Array.fromAsync(http.node.jobs.watch('writer', 'split'))
    assert.deepEqual(
      updates.flatMap((update) => (update.kind === 'progress' ? [update.progress] : [])),
      ['two', 'parts']
    )
    worker.kill('SIGTERM')
    assert.deepEqual(await once(worker, 'exit'), [0, null])
  })
})
