//! The Secret Service on the user's session bus, which GNOME Keyring, KWallet and KeePassXC provide.
//!
//! Secrets cross the bus unencrypted. Only the user's own programs reach it, and they could ask the service themselves.

use std::collections::BTreeMap;
use std::io;

use futures_lite::StreamExt as _;
use zbus::zvariant::{OwnedObjectPath, OwnedValue, Value};
use zbus::{Connection, Error, Proxy, Result};

type Paths = Vec<OwnedObjectPath>;

/// The path that stands for no object.
const NONE: &str = "/";

pub fn get(account: &str) -> io::Result<Option<Vec<u8>>> {
    with_service(async |service| {
        let Some(item) = service.find(account).await?.pop() else {
            return Ok(None);
        };
        let item = service.object(&item, "Item").await?;
        let ((_, _, secret, _),): ((OwnedObjectPath, Vec<u8>, Vec<u8>, String),) =
            item.call("GetSecret", &service.session().await?).await?;
        Ok(Some(secret))
    })
}

pub fn set(account: &str, secret: &[u8]) -> io::Result<()> {
    with_service(async |service| {
        let collection: OwnedObjectPath = service.0.call("ReadAlias", &"default").await?;
        if collection.as_str() == NONE {
            return Err(Error::Failure("there is no default keyring".into()));
        }
        service.unlock(std::slice::from_ref(&collection)).await?;
        let label = Value::from(format!("klar: {account}"));
        let attributes = Value::Dict(attributes(account).into());
        let properties = BTreeMap::from([
            ("org.freedesktop.Secret.Item.Label", label),
            ("org.freedesktop.Secret.Item.Attributes", attributes),
        ]);
        let secret = (service.session().await?, &b""[..], secret, "text/plain");
        let replacing = (properties, secret, true);
        let collection = service.object(&collection, "Collection").await?;
        let (_, prompt): (OwnedObjectPath, _) = collection.call("CreateItem", &replacing).await?;
        service.complete(prompt).await
    })
}

pub fn delete(account: &str) -> io::Result<()> {
    with_service(async |service| {
        for item in service.find(account).await? {
            let item = service.object(&item, "Item").await?;
            service.complete(item.call("Delete", &()).await?).await?;
        }
        Ok(())
    })
}

fn attributes(account: &str) -> BTreeMap<&str, &str> {
    BTreeMap::from([("service", "klar"), ("account", account)])
}

fn with_service<T>(work: impl AsyncFnOnce(&Service) -> Result<T>) -> io::Result<T> {
    let absent = || io::Error::other("this desktop has no keyring (Secret Service)");
    futures_lite::future::block_on(async {
        let bus = Connection::session().await.map_err(|_| absent())?;
        let service = proxy(&bus, "/org/freedesktop/secrets", "Service").await;
        let service = Service(service.map_err(io::Error::other)?);
        work(&service).await.map_err(|error| match error {
            Error::MethodError(name, ..) if name.ends_with("ServiceUnknown") => absent(),
            other => io::Error::other(other),
        })
    })
}

async fn proxy(bus: &Connection, path: &str, interface: &str) -> Result<Proxy<'static>> {
    let interface = format!("org.freedesktop.Secret.{interface}");
    Proxy::new(bus, "org.freedesktop.secrets", path.to_owned(), interface).await
}

struct Service(Proxy<'static>);

impl Service {
    async fn object(&self, path: &str, interface: &str) -> Result<Proxy<'static>> {
        proxy(self.0.connection(), path, interface).await
    }

    /// It ends with the connection.
    async fn session(&self) -> Result<OwnedObjectPath> {
        let plain = ("plain", Value::from(""));
        let (_, session): (OwnedValue, _) = self.0.call("OpenSession", &plain).await?;
        Ok(session)
    }

    /// The account's items, unlocked.
    async fn find(&self, account: &str) -> Result<Paths> {
        let wanted = attributes(account);
        let (open, locked): (Paths, Paths) = self.0.call("SearchItems", &wanted).await?;
        if !locked.is_empty() {
            self.unlock(&locked).await?;
        }
        Ok([open, locked].concat())
    }

    async fn unlock(&self, objects: &[OwnedObjectPath]) -> Result<()> {
        let (_, prompt): (Paths, _) = self.0.call("Unlock", &objects).await?;
        self.complete(prompt).await
    }

    /// Has the desktop ask the user, if the service wants that, and waits for the answer.
    async fn complete(&self, prompt: OwnedObjectPath) -> Result<()> {
        if prompt.as_str() == NONE {
            return Ok(());
        }
        let prompt = self.object(&prompt, "Prompt").await?;
        let mut answers = prompt.receive_signal("Completed").await?;
        prompt.call_method("Prompt", &"").await?;
        let answer = answers.next().await.ok_or(Error::InvalidReply)?;
        let (is_dismissed, _): (bool, OwnedValue) = answer.body().deserialize()?;
        if is_dismissed {
            Err(Error::Failure("the keyring was not unlocked".into()))
        } else {
            Ok(())
        }
    }
}
