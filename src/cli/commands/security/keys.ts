/** `phoenix keys`: shows, generates and exports a node's identity. */

import { Option } from 'commander'
import { MeshError } from '../../../../protocols/errors.ts'
import type { Register } from '../../cli.ts'
import type { KeyFormat, KeyInfo } from '../../identity.ts'
import { examples, withData } from '../../options.ts'
import { Output } from '../../output.ts'
import { dataOf } from '../../settings/data-folder.ts'
import { agentKeys } from './agent-keys.ts'
import { keysSwarm } from './keys-swarm.ts'

interface Flags {
  data?: string
  json?: boolean
  format?: KeyFormat
}

export const keys: Register = (program, cli) => {
  const group = program.command('keys').description('Manage the node identity and agent keys')
  const folder = async (flags: Flags): Promise<[string, string | undefined]> => [
    await dataOf(cli, flags),
    cli.env.PHOENIX_PASSPHRASE || undefined
  ]
  withData(
    group.command('show', { isDefault: true }).description('Show the PeerId, public key and identity file')
  ).action(async (flags: Flags) => {
    const { showIdentity } = await import('../../identity.ts')
    show(new Output(cli, flags), await showIdentity(...(await folder(flags))))
  })
  withData(group.command('generate').description('Generate an identity; fails if one exists'))
    .addHelpText('after', examples('keys generate --data ./data'))
    .action(async (flags: Flags) => {
      const { makeIdentity } = await import('../../identity.ts')
      show(new Output(cli, flags), await makeIdentity(...(await folder(flags))))
    })
  withData(group.command('export').description("Export the public key, to verify this node's signatures"))
    .argument('<what>', 'public')
    .addOption(new Option('--format <format>').choices(['pem', 'protobuf']).default('pem'))
    .addHelpText('after', examples('keys export public > node.pem'))
    .action(async (what: string, flags: Flags) => {
      if (what !== 'public') {
        throw new MeshError('ERR_USAGE', 'only the public key is exported: phoenix keys export public')
      }
      const { publicKeyOf } = await import('../../identity.ts')
      const { format = 'pem' } = flags
      const key = await publicKeyOf(format, ...(await folder(flags)))
      new Output(cli, flags).value({ format, key }, key.trimEnd())
    })
  agentKeys(group, cli)
  keysSwarm(group, cli)
}

function show(output: Output, facts: KeyInfo): void {
  const { peerId, type, publicKey, file } = facts
  output.value(facts, `PeerId      ${peerId}\ntype        ${type}\npublic key  ${publicKey}\nfile        ${file}`)
}
