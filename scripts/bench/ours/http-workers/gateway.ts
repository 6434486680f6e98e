/** Replicated jobs for an HTTP worker. The gateway's process starts the three voters and the worker. */
import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { JOBS_GROUP } from '../../../../protocols/replicated-jobs/constants.ts'
import { createNode } from '../../../../src/index.ts'
import { poll } from '../../harness/poll.ts'
import { profileName } from '../../harness/profile.ts'
import type { Contender } from '../../harness/types.ts'
import { counter } from '../../workloads/load.ts'
import { ControlPlane } from '../control-plane/control-plane.ts'
import { haveAllSucceeded, throughput } from '../jobs/throughput.ts'

/** The worker gets the gateway's URL and its number of slots. It prints the data of each job as a line of base64. */
export const plainWorker: Contender = {
  async receive(job, tally) {
    const plane = await ControlPlane.start(JOBS_GROUP)
    const node = await createNode({
      listen: ['/ip4/127.0.0.1/tcp/0'],
      logLevel: 'error',
      bootstrap: plane.addresses,
      transports: { http2: { listen: '127.0.0.1:0' } }
    })
    await node.ready({ peers: plane.addresses.length, timeout: 30_000 })
    const worker = spawn(
      process.execPath,
      [join(import.meta.dirname, 'worker.ts'), node.endpoints[0]!, String(job.size)],
      {
        stdio: ['ignore', 'pipe', 'inherit']
      }
    )
    const kill = (): void => void worker.kill('SIGKILL')
    process.once('exit', kill)
    const count = counter(job, tally)
    createInterface(worker.stdout).on('line', (line) => count(Buffer.from(line, 'base64')))
    await poll('the worker', async () => node.agents('worker').length > 0, { interval: 20 })
    return {
      address: JSON.stringify(plane.addresses),
      processes: [...plane.pids, worker.pid!],
      committed: async () => void (await poll('the outcomes', () => haveAllSucceeded(node))),
      profile: () => plane.startProfiles(profileName(job)),
      async close() {
        process.off('exit', kill)
        kill()
        await node.stop({ drain: false })
        await plane[Symbol.asyncDispose]()
      }
    }
  },

  connect: throughput.connect
}
