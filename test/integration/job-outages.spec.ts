import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { createNode } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { plainNode } from '../kit/plain-http.ts'
import { until } from '../kit/until.ts'

const ENTRY = new URL('../../src/index.ts', import.meta.url).href
const JOB = { type: 'ask', durable: 'replicated' } as const

describe('replicated jobs on real sockets [slow]', function () {
  this.timeout(120_000)

  it('outlast an outage of the model that HTTP workers call', async () => {
    await using folder = await temporaryFolder()
    await using voter = await createNode({ dataDir: folder.path, controlPlane: { expect: 1 }, logger: false })
    await using gateway = await plainNode({}, { bootstrap: voter.multiaddrs })
    const front = await voter.agent('front')
    // Without probes, these retries would be used up at once.
    const receipts = await Promise.all(
      Array.from({ length: 40 }, (_, n) => front.send('worker', n, { ...JOB, retryDelay: 1 }))
    )
    let isDown = true
    const work = async () => {
      for (;;) {
        const { status, body } = await gateway.post('/agents/worker/jobs')
        if (status === 200) await gateway.post(`/jobs/${body.id}/${isDown ? 'fail' : 'reply'}`, { message: '503' })
        else if (status !== 204) return
      }
    }
    for (const _ of 'ab') work().catch(() => {})
    for await (const event of voter.events()) if (event.kind === 'jobs-waiting' && event.reason === 'failing') break
    await sleep(2_000)
    isDown = false
    await Promise.all(receipts.map(({ settled }) => settled))
  })

  for (const durable of ['replicated', true] as const) {
    it(`end a job that blocks its workers past the lease, with durable: ${durable}`, async () => {
      await using folder = await temporaryFolder()
      const limits = { deliveryTimeout: 2_000, deliveryLease: true, failureTimeout: 2_000 }
      await using voter = await createNode({ dataDir: folder.path, controlPlane: { expect: 1 }, limits, logger: false })
      const program = `import { createNode } from '${ENTRY}'
        const node = await createNode(${JSON.stringify({ bootstrap: voter.multiaddrs.map(String), limits, logger: false })})
        await node.agent('worker', { receive: ({ data }) => {
          if (data === 'good') return
          console.log('run')
          Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3_000)
          throw new Error('too large')
        } })`
      let runs = 0
      const workers = [0, 1].map(() =>
        spawn(process.execPath, ['--input-type=module', '-e', program], { stdio: ['ignore', 'pipe', 'inherit'] })
      )
      try {
        for (const { stdout } of workers) stdout.on('data', () => runs++)
        await until('both workers', () => voter.agents('worker').length === 2)
        const front = await voter.agent('front')
        const { id, settled } = await front.send('worker', 'bad', { ...JOB, durable })
        await assert.rejects(settled!, /block|too large/)
        if (durable === 'replicated')
          assert.ok((await voter.jobs.get('worker', id))!.history!.some(({ outcome }) => outcome === 'blocked'))
        assert.ok(runs <= 10, `${runs} runs`)
        await (await front.send('worker', 'good', { ...JOB, durable })).settled
      } finally {
        for (const worker of workers) worker.kill('SIGKILL')
      }
    })
  }

  for (const where of ['another process', 'the watched process']) {
    it(`outlast the restarts of node --watch, with the voter in ${where}`, async () => {
      await using folder = await temporaryFolder()
      const asVoter = { dataDir: join(folder.path, 'data'), controlPlane: { expect: 1 }, logger: false } as const
      await using voter = where === 'another process' ? await createNode(asVoter) : undefined
      const options = voter ? { bootstrap: voter.multiaddrs.map(String), logger: false } : asVoter
      const file = join(folder.path, 'worker.mjs')
      const save = (handler: string) =>
        writeFile(
          file,
          `import { createNode } from '${ENTRY}'
          const node = await createNode(${JSON.stringify(options)})
          process.once('SIGTERM', () => node.stop({ drain: false }).then(() => process.exit()))
          const worker = await node.agent('worker', { receive: ${handler} })
          await worker.send('worker', 1, ${JSON.stringify({ ...JOB, id: 'job' })})
          node.jobs.result('worker', 'job').then(console.log, ({ code }) => console.log(code))`
        )
      const endless = (version: number) => `() => new Promise(() => console.log('running ${version}'))`
      await save(endless(0))
      const watcher = spawn(process.execPath, ['--watch', `--watch-path=${file}`, file], {
        stdio: ['ignore', 'pipe', 'inherit']
      })
      let output = ''
      watcher.stdout.on('data', (chunk) => (output += chunk))
      try {
        for (let version = 0; version < 4; version++) {
          await until(`version ${version} to run the job`, () => output.includes(`running ${version}`))
          await sleep(200)
          await save(version < 3 ? endless(version + 1) : `() => 'answered'`)
        }
        await until('the result', () => output.includes('answered') || output.includes('ERR_POISON'))
        assert.doesNotMatch(output, /ERR_POISON/)
      } finally {
        watcher.kill()
        await once(watcher, 'exit')
      }
    })
  }
})
