//! Terms about logins, permissions, quotas and racks.

use super::GlossaryEntry;
use crate::reported;
use crate::security::quota_text;

pub const ENTRIES: &[GlossaryEntry] = &[
    GlossaryEntry {
        term: "ACL",
        aliases: &["access control list", "permission"],
        labels: &["ACL", "operation", "Operation", "resource", "Resource"],
        definition: [
            "A rule that allows or denies a principal one operation, such as Write, on a resource, such as a topic.",
            "A deny wins over every allow, and a resource that has ACLs is closed to all whom none of them allows.",
        ],
        example: |context| Some(context.snapshot.security.acls.first()?.to_string()),
    },
    GlossaryEntry {
        term: "authorizer",
        aliases: &[
            "StandardAuthorizer",
            "super.users",
            "allow.everyone.if.no.acl.found",
        ],
        labels: &["Authorizer"],
        definition: [
            "The part of a broker that checks every request against the ACLs.",
            "By default there is none, and every client may do everything; with one, only super users may.",
        ],
        example: |context| {
            let settings = context.snapshot.security.authorizer.as_ref()?;
            let user = settings.super_users.first()?;
            Some(format!("{user} is a super user"))
        },
    },
    GlossaryEntry {
        term: "principal",
        aliases: &["user", "User:ANONYMOUS"],
        labels: &["Principal", "principal", "user"],
        definition: [
            "Who a client is to the broker: the name from its login or certificate, such as User:alice.",
            "ACLs and quotas refer to it, and a client without either is User:ANONYMOUS.",
        ],
        example: |context| {
            context.snapshot.connections.iter().find_map(|one| {
                let principal = one.contact.principal.as_ref()?;
                Some(format!("{} is {principal}", one.client_id))
            })
        },
    },
    GlossaryEntry {
        term: "quota",
        aliases: &[
            "throttling",
            "producer_byte_rate",
            "consumer_byte_rate",
            "request_percentage",
        ],
        labels: &["Quota", "quota"],
        definition: [
            "A limit on the bytes per second or the request time that a user or client id gets on each broker.",
            "A client above it gets no error: the broker throttles it, which makes it wait between requests.",
        ],
        example: |context| context.snapshot.security.quotas.first().map(quota_text),
    },
    GlossaryEntry {
        term: "SASL",
        aliases: &["SCRAM", "OAUTHBEARER", "sasl.mechanism", "login"],
        labels: &["SASL", "SASL mechanisms"],
        definition: [
            "The way in which a client logs in, with a password (PLAIN, SCRAM) or a token (OAUTHBEARER).",
            "The client's sasl.mechanism must be one that the listener offers.",
        ],
        example: |context| {
            context.snapshot.listeners.iter().find_map(|one| {
                let mechanism = one.security.mechanisms.first()?;
                Some(format!("listener {} offers {mechanism}", one.name))
            })
        },
    },
    GlossaryEntry {
        term: "TLS",
        aliases: &["SSL", "certificate", "security.protocol"],
        labels: &["TLS"],
        definition: [
            "Encryption of a connection, which Kafka's settings call SSL.",
            "The client must trust the CA that signed the broker's certificate, and dial a name that it lists.",
        ],
        example: |context| {
            let mut listeners = context.snapshot.listeners.iter();
            let listener = listeners.find(|one| one.security.protocol.has_tls())?;
            Some(format!("listener {} uses TLS", listener.name))
        },
    },
    GlossaryEntry {
        term: "rack",
        aliases: &["broker.rack", "client.rack", "availability zone"],
        labels: &["Rack", "rack"],
        definition: [
            "The name of the place where a broker runs, such as an availability zone.",
            "A partition's replicas are spread over the racks, and a consumer can fetch from a replica in its own.",
        ],
        example: |context| {
            let broker = context.broker()?;
            let rack = reported::rack(context.snapshot, broker)?;
            Some(format!("broker {} is in rack {rack}", broker.id))
        },
    },
];
