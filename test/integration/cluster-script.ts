import cluster from 'node:cluster'
import { once } from 'node:events'
import { join } from 'node:path'
import { authority, LOOPBACK } from '../kit/certificates.ts'

/** Starts two cluster workers on one folder, and prints how each fared and how many sockets they asked to share. */
const [folder, epmdPort] = process.argv.slice(2) as [string, string]

if (cluster.isPrimary) {
  let shared = 0
  const workers = [cluster.fork(), cluster.fork()]
  // The primary hears only of the sockets that it binds for its workers.
  cluster.on('listening', () => shared++)
  const results = await Promise.all(workers.map(async (worker) => (await once(worker, 'message'))[0]))
  for (const worker of workers) worker.process.kill('SIGKILL')
  process.stdout.write(JSON.stringify({ shared, results: results.flat().sort() }))
} else {
  const { createNode } = await import('../../src/index.ts')
  const { serveControl } = await import('../../src/system/control/server.ts')
  const { cert, key } = await (await authority()).issue(LOOPBACK)
  const listen = '127.0.0.1:0'
  const erlang = { cookie: 'cluster-test', epmdPort: Number(epmdPort) }
  const [node, control] = await Promise.allSettled([
    createNode({
      dataDir: join(folder, 'node'),
      transports: { http2: { listen, cert, key }, datagram: { listen }, erlang },
      observability: { listen }
    }),
    serveControl(join(folder, 'control'), {})
  ])
  const results = Object.entries({ node, control }).map(
    ([name, result]) => `${name} ${result.status === 'fulfilled' ? 'open' : result.reason.code}`
  )
  process.send!(results)
}
