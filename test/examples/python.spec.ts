import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { temporaryFolder } from '../kit/folder.ts'
import { plainNode } from '../kit/plain-http.ts'
import { needs, packagePython } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

/** With -S, Python finds no installed packages. */
const SETUPS = [
  {
    title: 'without httpx',
    program: 'python3',
    python: () => 'python3',
    flags: ['-S'],
    note: /^Running stdlib_jobs\.py/
  },
  { title: 'with the package', program: 'package-python', python: packagePython, flags: [], note: /^$/ }
] as const

describe('the Python examples', () => {
  for (const { title, program, python, flags, note } of SETUPS) {
    const script = (name: string) => [...flags, '-B', join(import.meta.dirname, '../../examples/python', name)]

    needs(program).it(`call and host an agent, run jobs, and stop on SIGTERM, ${title} [slow]`, async function () {
      this.timeout(60_000)
      await using folder = await temporaryFolder()
      await using http = await plainNode(
        { tokens: { python: 'sixteen-letters-or-more' }, workers: { python: ['writer'] } },
        { dataDir: folder.path, controlPlane: { expect: 1 } }
      )
      const env = { ...process.env, MESH_URL: http.url, MESH_TOKEN: 'sixteen-letters-or-more', PYTHONUTF8: '1' }
      using worker = spawn(python(), script('worker.py'), { env, stdio: 'ignore' })
      const headers = { authorization: `Bearer ${env.MESH_TOKEN}` }
      await until(
        'the worker',
        async () => (await (await fetch(`${http.url}/agents`, { headers })).text()).includes('writer'),
        30_000
      )
      const { stdout } = await promisify(execFile)(python(), script('caller.py'), { env })
      assert.equal(stdout, "Hello, Zoë\n['one', 'word', 'per', 'part']\ndelivered\nERR_HANDLER: 'name'\n")
      const jobs = await promisify(execFile)(python(), script('jobs.py'), { env })
      assert.equal(jobs.stdout, 'Hello, Ada\nHello, Zoë\n')
      assert.match(jobs.stderr, note)
      const front = await http.node.agent('front')
      await front.send('writer', 'two parts', { type: 'split', id: 'split', durable: 'replicated' })
      const updates = await Array.fromAsync(http.node.jobs.watch('writer', 'split'))
      assert.deepEqual(
        updates.flatMap((update) => (update.kind === 'progress' ? [update.progress] : [])),
        ['two', 'parts']
      )
      await front.send('writer', { name: 'Ada' }, { type: 'letter', id: 'letter', durable: 'replicated' })
      assert.equal(await http.node.jobs.result('writer', 'letter'), 'Hello, Ada. Thank you for your order.')
      worker.kill('SIGTERM')
      assert.deepEqual(await once(worker, 'exit'), [0, null])
    })
  }
})
