//! A command for people names a wrong certificate or port at once, instead of retrying until its deadline.

use anyhow::{Result, bail};
use futures::stream::{FuturesUnordered, StreamExt as _};
use mainstay_client::{Builder, Client, TlsFiles};
use mainstay_probe::reach::{self, Obstacle};

use crate::Server;

impl Server {
    /// The endpoints, each with its scheme.
    pub fn urls(&self) -> Result<Vec<String>> {
        self.endpoints()
            .iter()
            .map(|endpoint| self.url(endpoint))
            .collect()
    }

    pub fn tls_files(&self) -> mainstay_client::TlsFiles {
        self.files()
    }

    /// Like [`Server::credentials`]. Its clones work even if a key comes from a pipe.
    pub fn reusable_credentials(&self) -> Result<Builder> {
        match self.uses_tls() && self.files() != TlsFiles::default() {
            true => Ok(self.credentials()?.open_tls(self.files())?),
            false => self.credentials(),
        }
    }

    /// See [`crate::ignored_variables`].
    pub fn ignored_variables(&self) -> Option<String> {
        crate::ignored_variables(self.endpoints.is_some()).filter(|_| !self.is_source)
    }

    /// A client of all endpoints. Fails unless one of them answers now.
    pub async fn reach(&self) -> Result<Client> {
        Ok(self
            .reached_builder()
            .await?
            .endpoints(self.endpoints())
            .build()?)
    }

    /// The same, as a builder without endpoints.
    pub async fn reached_builder(&self) -> Result<Builder> {
        self.checked(&self.urls()?, |_| true).await
    }

    /// Like [`Server::reach`], but the calls wait for members that may be restarting.
    pub async fn patient_client(&self) -> Result<Client> {
        Ok(self
            .checked(&self.urls()?, Obstacle::is_lasting)
            .await?
            .endpoints(self.endpoints())
            .build()?)
    }

    pub(crate) async fn checked(
        &self,
        urls: &[String],
        is_final: fn(&Obstacle) -> bool,
    ) -> Result<Builder> {
        let builder = self.reusable_credentials()?;
        let limit = self.timeouts()?.of_first_connection();
        let mut checks = FuturesUnordered::new();
        for url in urls {
            let builder = builder.clone().endpoint(url);
            checks.push(async move { (url, reach::check(&builder, limit).await) });
        }
        let mut reasons = Vec::new();
        while let Some((url, outcome)) = checks.next().await {
            match outcome? {
                Err(obstacle) if is_final(&obstacle) => reasons.push(format!("{url}: {obstacle}")),
                _ => return Ok(builder),
            }
        }
        reasons.extend(self.ignored_variables());
        bail!(reasons.join("; "))
    }
}
