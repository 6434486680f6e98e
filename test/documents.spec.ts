import assert from 'node:assert/strict'
import { existsSync, readdirSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { Kind as Causality } from '../protocols/causality/constants.ts'
import { ANNOUNCEMENT_KEY, SEEN_KEY } from '../protocols/consensus/announcement.ts'
import { Kind as Consensus } from '../protocols/consensus/constants.ts'
import { Content, ENTRY as DATAGRAM, Kind as Datagram } from '../protocols/datagram/constants.ts'
import { BACKLOG_KEY, NEED_KEY } from '../protocols/directory/constants.ts'
import { Kind as Backlogs } from '../protocols/directory/inquiry.ts'
import { DIGEST_KEY } from '../protocols/discovery/constants.ts'
import { formatId } from '../protocols/envelope/message/id.ts'
import { Kind as Framing } from '../protocols/framing/constants.ts'
import { FRAME as Gossip, ENTRY_PREFIX as MAP_PREFIX } from '../protocols/gossip/constants.ts'
import { FRAME as HyParView, OVERLAY_KEY } from '../protocols/hyparview/constants.ts'
import { ENTRY_PREFIX as KEY_PREFIX, Kind as Keys } from '../protocols/keys/constants.ts'
import { AWAY_PREFIX } from '../protocols/overlay/absent-hosts.ts'
import { FOUNDING_ENTRY, KIND as OVERLAY } from '../protocols/overlay/constants.ts'
import { ABSENT_PREFIX, STATE_WRITER_KEY, STORED_PREFIX } from '../protocols/overlay/stored-copies.ts'
import { FRAME as Plumtree } from '../protocols/plumtree/constants.ts'
import { Kind as PointToPoint } from '../protocols/point-to-point/constants.ts'
import { BACKLOGS_KEY, FRAME } from '../protocols/publish-subscribe/constants.ts'
import { Kind as Raft } from '../protocols/raft/constants.ts'
import { ENTRY_PREFIX as RATE_PREFIX, Kind as RateLimits } from '../protocols/rate-limits/constants.ts'
import { TAG_ENTRY } from '../protocols/rejoin/constants.ts'
import { Kind as RequestResponse } from '../protocols/request-response/constants.ts'
import { Kind as Sealed } from '../protocols/sealed/constants.ts'
import { Kind as SecureChannel } from '../protocols/secure-channel/constants.ts'
import { LISTING_FRAME } from '../protocols/subscriber-listings/constants.ts'
import { WAITS_KEY } from '../protocols/waits/constants.ts'
import { PUBLISHING_KEY } from '../src/consensus/control-plane/ordered-readers.ts'
import { groupEntry } from '../src/consensus/total-order/sequences.ts'
import {
  CHANNELS_KEY,
  CLOSED_KEY,
  CURSOR_PREFIX,
  SUBSCRIPTION_PREFIX,
  VACANCIES_KEY
} from '../src/pubsub/interest/interest-view.ts'
import { candidateKey, ORPHANS_KEY } from '../src/routing/core/placed-names.ts'
import { agentKey } from '../src/routing/route-sync.ts'
import { readRepositoryFile, rows } from './kit/markdown.ts'

const ROOT = join(import.meta.dirname, '..')
const PROTOCOLS = readdirSync(join(ROOT, 'protocols'), { withFileTypes: true })
  .filter((entry) => entry.isDirectory())
  .map(({ name }) => name)
const PAGES = readdirSync(join(ROOT, 'docs'))
  .filter((name) => name.endsWith('.md'))
  .map((name) => `docs/${name}`)
const DOCUMENTS = [
  'README.md',
  'ARCHITECTURE.md',
  'SECURITY.md',
  'CONTRIBUTING.md',
  'CHANGELOG.md',
  ...PAGES,
  'protocols/README.md',
  'protocols/level.md',
  'protocols/minimal-client.md',
  'protocols/implementation-notes.md',
  ...PROTOCOLS.map((protocol) => `protocols/${protocol}/README.md`)
]

const KINDS = {
  causality: Causality,
  consensus: Consensus,
  datagram: { ...Datagram, ...Content },
  directory: Backlogs,
  framing: Framing,
  gossip: Gossip,
  'point-to-point': PointToPoint,
  'request-response': RequestResponse,
  'publish-subscribe': FRAME,
  raft: Raft,
  'rate-limits': RateLimits,
  overlay: OVERLAY,
  keys: Keys,
  hyparview: HyParView,
  plumtree: Plumtree,
  'secure-channel': SecureChannel,
  sealed: Sealed,
  'subscriber-listings': LISTING_FRAME
}

describe('the documents', () => {
  for (const [protocol, kinds] of Object.entries(KINDS)) {
    it(`list the frame kinds of ${protocol}`, () => {
      const table = rows(readRepositoryFile(`protocols/${protocol}/README.md`), /^0x/)
      const documented = table.map(([kind, name]) => [name!.replaceAll(' ', '').toLowerCase(), Number(kind)])
      const real = Object.entries(kinds).map(([name, kind]) => [name.toLowerCase(), kind])
      assert.deepEqual(documented, real)
    })
  }

  it('list the keys of the membership view', () => {
    const cells = rows(readRepositoryFile('protocols/overlay/README.md'), /^`[\w-]+(\/|`)/).map(([key]) => key!)
    const documented = cells.flatMap((cell) => Array.from(cell.matchAll(/`([^`]+)`/g), ([, key]) => key!))
    assert.deepEqual(documented, [
      agentKey('<name>', '<instance>'),
      DIGEST_KEY,
      candidateKey('<name>'),
      ORPHANS_KEY,
      NEED_KEY,
      BACKLOG_KEY,
      OVERLAY_KEY,
      'load',
      `${SUBSCRIPTION_PREFIX}<id>`,
      `${CURSOR_PREFIX}<id>`,
      CHANNELS_KEY,
      CLOSED_KEY,
      VACANCIES_KEY,
      BACKLOGS_KEY,
      `${RATE_PREFIX}<id>`,
      `${KEY_PREFIX}<agent>`,
      `${MAP_PREFIX}<kind>/<name>`,
      `${STORED_PREFIX}<item>`,
      `${ABSENT_PREFIX}<item>`,
      STATE_WRITER_KEY,
      `${AWAY_PREFIX}<peer>`,
      TAG_ENTRY,
      FOUNDING_ENTRY,
      DATAGRAM,
      ANNOUNCEMENT_KEY,
      SEEN_KEY,
      PUBLISHING_KEY,
      groupEntry('<name>'),
      WAITS_KEY
    ])
  })

  it('show a correct example id', () => {
    const [, counter, lineage, id] = readRepositoryFile('protocols/envelope/README.md').match(
      /So ms 1,700,000,000,000, counter (0x\w+) and lineage `(\w+)` are `([\w-]+)`/
    )!
    assert.equal(formatId(1_700_000_000_000, Number(counter), lineage!), id)
  })

  it('are listed in the README and shipped in the package', () => {
    const list = readRepositoryFile('README.md').split('\n## Documentation')[1]!.split('\n## ')[0]!
    assert.deepEqual(list.match(/docs\/[\w-]+\.md/g)!.sort(), PAGES.sort())
    assert(JSON.parse(readRepositoryFile('package.json')).files.includes('docs'))
  })

  it('link each entry of the changelog to a guide', () => {
    const entries = readRepositoryFile('CHANGELOG.md').match(/^- .*(\n {2}.*)*/gm)!
    assert.deepEqual(
      entries.filter((entry) => !entry.includes('](docs/')),
      []
    )
  })

  it('name the file of each method in the tables of ARCHITECTURE.md', () => {
    for (const [, what, where] of rows(readRepositoryFile('ARCHITECTURE.md'), /^\d+$/)) {
      const sources = Array.from(where!.matchAll(/`([^`]+\.ts)`/g), ([, path]) => readRepositoryFile(path!))
      for (const [call, name, method] of what!.matchAll(/`([A-Z]\w+)\.(\w+)\(\)`/g)) {
        const declaration = new RegExp(`class ${name}\\b.*\\n  (async )?${method}[(<]`, 's')
        assert(
          sources.some((source) => declaration.test(source)),
          `${call} is not in ${where}`
        )
      }
    }
  })

  it('list a threat for each attack test', () => {
    const played = readdirSync(join(ROOT, 'test/attacks')).map((name) => `test/attacks/${name}`)
    const text = readRepositoryFile('SECURITY.md')
    assert.deepEqual([...new Set(text.match(/test\/attacks\/[\w-]+\.spec\.ts/g))].sort(), played.sort())
  })

  it('name only existing npm scripts', () => {
    const { scripts } = JSON.parse(readRepositoryFile('package.json'))
    for (const document of DOCUMENTS)
      for (const [, name] of readRepositoryFile(document).matchAll(/npm run (?:--silent )?([\w:-]+)/g))
        assert(name! in scripts, `${document} has npm run ${name}`)
  })

  it('have no broken links', () => {
    const anchorsByPath = new Map<string, Set<string>>()
    for (const document of DOCUMENTS) {
      const text = readRepositoryFile(document)
      for (const [, target] of text.matchAll(/\]\((?!https?:)([^)]+)\)/g)) {
        const [file, anchor] = target!.split('#')
        const path = file === '' ? document : join(dirname(document), file!)
        assert(existsSync(join(ROOT, path)), `${document} links to ${target}`)
        if (anchor === undefined) continue
        if (!anchorsByPath.has(path)) anchorsByPath.set(path, anchors(readRepositoryFile(path)))
        assert(anchorsByPath.get(path)!.has(anchor), `${document} links to ${target}`)
      }
    }
  })
})

/** The anchors that GitHub derives from headings. */
function anchors(markdown: string): Set<string> {
  return new Set(
    Array.from(markdown.matchAll(/^#+ (.+)$/gm), ([, heading]) =>
      heading!
        .toLowerCase()
        .replace(/[^\p{L}\p{N} _-]/gu, '')
        .replaceAll(' ', '-')
    )
  )
}
