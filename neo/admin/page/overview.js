// The state of the cluster, its overview, policies and slow operations.
const HEADLINES = {OK: 'The cluster is healthy', WARNING: 'The cluster is serving, but needs attention',
                   CRITICAL: 'The cluster is not serving'}

// A pack is finished when the last storage has finished.
function pack({state, awaits, storages}) {
  if (state === 'ordered') return `waiting for ${awaits ?? 'open transactions and replication'}`
  const times = storages.filter(it => it.done < 1).map(it => it.seconds)
  return `${Math.floor(100 * Math.min(...storages.map(it => it.done)))} % done`
    + left(times.includes(null) ? null : Math.max(...times))
}

function redundancy(mayLose) {
  const kinds = Object.entries(mayLose).map(([plural, n]) => [plural.slice(0, -1), n])
  const survived = kinds.filter(([, n]) => n).map(([what, n]) => 'any ' + count(n, what))
  const fatal = kinds.filter(([, n]) => !n).map(([what]) => what)
  const parts = [survived.length ? 'survives the loss of ' + survived.join(' or ') : 'none']
  if (fatal.length) parts.push(`losing one ${fatal.join(' or ')} can stop the cluster`)
  return parts.join('; ')
}

function overview(summary) {
  const found = [
    ['State', summary.state], ['Primary master', summary.primary || '–'],
    ['Storages', `${summary.storages_running} of ${summary.storages} running`],
    ['Redundancy', summary.may_lose ? redundancy(summary.may_lose) : '–'],
    ['Size of one copy', summary.size === null ? '–' : size(summary.size)],
    ['Clients', summary.clients], ['Last transaction', (summary.last_time || '–').replace(/\.\d+/, '')]]
  for (const it of summary.shared_servers)
    found.push(['Database server ' + it.host, `the machines of ${it.nodes.join(', ')} count as one`])
  for (const it of summary.maintenance)
    found.push(['Maintenance of ' + it.id, 'no rebuild and no alerts' + left(it.seconds)])
  if (summary.placeholders) found.push(['Copy without blobs', 'its blobs are empty placeholders'])
  if (summary.site?.text) found.push(['Site', summary.site.text])
  if (summary.following) found.push(['Standby of', summary.following.text])
  if (summary.backup) found.push(['Last backup', summary.backup.text])
  for (const text of summary.old_backups) found.push(['Old backup', text])
  if (['ordered', 'running'].includes(summary.pack?.state)) found.push(['Pack', pack(summary.pack)])
  if (summary.version && !summary.version.finalized) found.push(['Version', summary.version.text])
  if (summary.security) found.push(['Protection', summary.security])
  return found.flatMap(([name, value]) => {
    const pair = element('div')
    pair.append(element('dt', name), prose('dd', String(value)))
    return [pair]
  })
}

const UNITS = {s: 'second', m: 'minute', h: 'hour', d: 'day'}
const inWords = value => value.replace(/^(\d+)([smhd])$/, (_, n, unit) => count(+n, UNITS[unit]))

function policy([name, it]) {
  const made = element('tr'), title = element('th', name)
  title.scope = 'row'
  made.append(title, element('td', inWords(it.value) + (it.suspended ? ' (suspended)' : '')),
              prose('td', it.status || ''))
  return made
}

function operation(slow) {
  const made = element('li'), what = slow.oid === null ? ['commit']
    : ['read of ' + slow.oid.replace(/^0x0*(?=.)/, '0x'), slow.class]
  made.append(element('span', `${duration(slow.seconds)}: ${what.filter(Boolean).join(', ')}`),
              element('footer', `${slow.time}, ${slow.client}: ${slow.where}`))
  return made
}

function showState(css, headline, brief, why, advice) {
  $('state').className = css
  fill('headline', [element('span', headline)])
  fill('brief', [prose('span', brief)])
  fill('why', why === brief ? [] : [prose('span', 'All problems: ' + why)])
  fill('advice', advice.map(text => prose('li', text)))
  $('todo').hidden = why === brief && !advice.length
}
// On a phone, the first screen belongs to the machines that have problems.
$('todo').open = matchMedia('(min-width: 40rem)').matches

function showOverview(found) {
  const {summary} = found, policies = Object.entries(summary.policies)
  document.title = printable(`${found.status} – ${summary.cluster}`)
  fill('name', [element('span', `Cluster ${summary.cluster}`
    + (summary.site?.text ? ` (${summary.site.role} site)` : ''))])
  const headline = found.why.includes('split brain') ? 'Both sites accept writes' : HEADLINES[found.status]
  showState(found.status, headline, found.brief, found.why, found.advice)
  fill('overview', overview(summary))
  $('automatic').hidden = !policies.length
  fill('policies', policies.map(policy))
  $('slow').hidden = !found.slow.length
  fill('operations', found.slow.map(operation))
}
