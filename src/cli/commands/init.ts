/** `phoenix init`: writes a starter configuration and agents module. */

import { MeshError } from '../../../protocols/errors.ts'
import { createFiles } from '../../system/folder.ts'
import type { Register } from '../cli.ts'
import { examples, withJson } from '../options.ts'
import { Output } from '../output.ts'

const CONFIG = `# Settings for \`phoenix start\`. List them all with \`phoenix start --print-config\`.
agents: ./agents.mjs

# Holds the node's private key and stored messages. Keep it out of version control.
dataDir: ./data

# To accept other machines, and to join a mesh:
# listen: [/ip4/0.0.0.0/tcp/4001]
# bootstrap: [/dns4/first.example/tcp/4001]
`

const AGENTS = `// Each export is an agent of that name.

/** @type {import('phoenix-mesh').AgentHandlers} */
export const greeter = {
  // Answers requests, by type.
  handle: {
    greet: ({ data }) => \`hello \${data?.name ?? 'world'}\`,
    // A generator answers with a stream.
    async *count({ data }) {
      for (let i = 1; i <= data; i++) yield i
    }
  },
  // Receives one-way messages.
  receive: ({ data }) => console.log('received', data)
}
`

/** The .mjs extension works whatever the project's module type is. */
const FILES = { 'phoenix.yaml': CONFIG, 'agents.mjs': AGENTS }

export const init: Register = (program, cli) => {
  withJson(program.command('init').description('Write a starter phoenix.yaml and agents module'))
    .argument('[folder]', 'where to write them', '.')
    .addHelpText('after', examples('init && phoenix start'))
    .action(async (folder: string, flags: { json?: boolean }) => {
      const files = await writeStarter(folder)
      const lines = [
        `Wrote ${files.join(' and ')}. Run these in two terminals${folder === '.' ? '' : `, in ${folder}`}:`,
        '  npx phoenix start',
        `  npx phoenix request greeter '{"name":"Ada"}' --type greet`
      ]
      new Output(cli, flags).value({ files }, lines.join('\n'))
    })
}

async function writeStarter(folder: string): Promise<string[]> {
  try {
    return await createFiles(folder, FILES)
  } catch (cause) {
    const { code, path = folder } = cause as NodeJS.ErrnoException
    const problem = code === 'EEXIST' ? 'already exists' : `cannot be written (${code})`
    throw new MeshError('ERR_CONFIG', `${path} ${problem}. No file was changed. Name another folder.`, { cause })
  }
}
