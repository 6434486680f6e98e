/** `phoenix dashboard`: serves a live view of the mesh to a browser. */

import { once } from 'node:events'
import { InvalidArgumentError, Option } from 'commander'
import * as v from 'valibot'
import { hostAndPort, isLoopback } from '../../../gateways/listener-config.ts'
import type { Register } from '../../cli.ts'
import { withSession } from '../../options.ts'
import { Output } from '../../output.ts'
import { openSession, type SessionFlags } from '../../session.ts'

interface Address {
  host: string
  port: number
}

export const dashboard: Register = (program, cli) => {
  withSession(program.command('dashboard').description('Serve a live view of the mesh to a browser until Ctrl-C'))
    .addOption(
      new Option('--listen <host:port>', 'a loopback address; port 0 picks a free port')
        .argParser(loopbackAddress)
        .default({ host: '127.0.0.1', port: 0 }, '127.0.0.1:0')
    )
    .addHelpText('after', EXAMPLES)
    .action(async (flags: SessionFlags & { json?: boolean; listen: Address }) => {
      // Imported lazily, so that other commands do not load the HTTP server.
      const { startDashboard } = await import('../../../dashboard/server.ts')
      await using server = await startDashboard({ ...flags.listen, connect: () => openSession(cli, flags) })
      const output = new Output(cli, flags)
      output.value({ url: server.url }, server.url)
      output.note('Open this link in a browser. Its token gives full access to the mesh. Press Ctrl-C to stop.')
      if (!cli.signal.aborted) await once(cli.signal, 'abort')
    })
}

function loopbackAddress(text: string): Address {
  const { success, output, issues } = v.safeParse(hostAndPort('127.0.0.1:8080'), text)
  if (!success) throw new InvalidArgumentError(`It ${issues[0].message}.`)
  if (isLoopback(output.host)) return output
  throw new InvalidArgumentError(
    'It must be a loopback address, because the dashboard has no TLS. From another machine, use ssh -L or kubectl port-forward.'
  )
}

const EXAMPLES = `
Examples:
  $ phoenix dashboard --data ./data
  $ phoenix dashboard --bootstrap peers.txt --listen 127.0.0.1:8080`
