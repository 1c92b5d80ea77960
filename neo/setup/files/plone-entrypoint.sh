# Added by NEO's switch_zope, for Plone's Helm chart. Without USE_NEO, it does nothing.
if [ -n "${USE_NEO-}" ]; then
    case $USE_NEO in
        on)
            # The chart always names another database, which the lines below would prefer.
            unset RELSTORAGE_DSN ZEO_ADDRESS ZODB_PGJSONB_DSN
            neo_read_only=${NEO_READ_ONLY-};;
        off)
            neo_read_only=${RELSTORAGE_READ_ONLY-};;
        *)
            echo "USE_NEO must be on or off, not $USE_NEO" >&2
            exit 1;;
    esac

    # The chart mounts no Secret. Another process of the container may be reading the file, and
    # Zope may run as another user than this script.
    if [ -n "${DATABASE_SECRET-}" ]; then
        neo_draft=$(mktemp "${NEO_SECRET_FILE:?name a file for DATABASE_SECRET}.XXXXXX") &&
        printenv DATABASE_SECRET >"$neo_draft" &&
        chmod 644 "$neo_draft" &&
        mv "$neo_draft" "$NEO_SECRET_FILE" || exit 1
    fi

    # The chart runs this job after each upgrade, and it always commits. If it failed, a tool might
    # roll the release back, which would make the database writable in the middle of a move.
    if [ "$*" = 'run /scripts/set-admin-password.py' ]; then
        case $neo_read_only in
            1 | [Oo][Nn] | [Yy][Ee][Ss] | [Tt][Rr][Uu][Ee])
                echo "The database is read-only, so the password of admin stays as it is"
                exit 0;;
        esac
    fi
fi
